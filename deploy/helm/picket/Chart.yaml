apiVersion: v2
name: picket
description: Finds faults in Kubernetes clusters, explains them, and repairs them under strict limits.
type: application
version: 0.1.0
appVersion: 0.1.0
# The admission policies need 1.30.
kubeVersion: ">=1.30.0-0"
