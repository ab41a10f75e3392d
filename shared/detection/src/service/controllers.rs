//! Recognises controllers whose normal work looks like an intrusion: they read secrets, call the
//! Kubernetes API or access the node.
//!
//! An intruder can choose any name, so two of three properties must match: namespace, image and
//! service account.

use picket_core::signal::SecurityEvent;

/// An activity that triggers Falco rules but is normal for some controllers.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum ControllerActivity {
    CallsApi,
    ReadsSecrets,
    ManagesNodes,
}

/// Classification of a security event.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum SecurityEventClass {
    /// The workload is not a known controller.
    Unknown,
    /// A known controller does its normal work.
    Expected,
    /// A known controller does something else.
    Unusual,
}

struct KnownController {
    namespaces: &'static [&'static str],
    /// Suffixes of image repositories, including the organisation, which mirrors preserve.
    images: &'static [&'static str],
    accounts: &'static [&'static str],
    activities: &'static [ControllerActivity],
}

use ControllerActivity::{CallsApi, ManagesNodes, ReadsSecrets};

const KNOWN_CONTROLLERS: [KnownController; 10] = [
    KnownController {
        namespaces: &["cert-manager"],
        images: &[
            "jetstack/cert-manager-controller",
            "jetstack/cert-manager-cainjector",
            "jetstack/cert-manager-webhook",
        ],
        accounts: &[
            "cert-manager",
            "cert-manager-cainjector",
            "cert-manager-webhook",
        ],
        activities: &[CallsApi, ReadsSecrets],
    },
    KnownController {
        namespaces: &["velero"],
        images: &["velero/velero"],
        accounts: &["velero", "velero-server"],
        activities: &[CallsApi, ReadsSecrets, ManagesNodes],
    },
    KnownController {
        namespaces: &["kured", "kube-system"],
        images: &["kubereboot/kured", "weaveworks/kured"],
        accounts: &["kured"],
        activities: &[CallsApi, ManagesNodes],
    },
    KnownController {
        namespaces: &["monitoring", "prometheus"],
        images: &[
            "prometheus-operator/prometheus-operator",
            "prometheus-operator/prometheus-config-reloader",
        ],
        accounts: &["prometheus-operator", "kube-prometheus-stack-operator"],
        activities: &[CallsApi, ReadsSecrets],
    },
    KnownController {
        namespaces: &["monitoring", "prometheus"],
        images: &["prometheus/node-exporter"],
        accounts: &["node-exporter", "prometheus-node-exporter"],
        activities: &[ManagesNodes],
    },
    KnownController {
        namespaces: &["external-secrets"],
        images: &["external-secrets/external-secrets"],
        accounts: &["external-secrets"],
        activities: &[CallsApi, ReadsSecrets],
    },
    KnownController {
        namespaces: &["argocd"],
        images: &["argoproj/argocd"],
        accounts: &[
            "argocd-application-controller",
            "argocd-server",
            "argocd-repo-server",
        ],
        activities: &[CallsApi, ReadsSecrets],
    },
    KnownController {
        namespaces: &["flux-system"],
        images: &[
            "fluxcd/source-controller",
            "fluxcd/kustomize-controller",
            "fluxcd/helm-controller",
            "fluxcd/notification-controller",
        ],
        accounts: &[
            "source-controller",
            "kustomize-controller",
            "helm-controller",
            "notification-controller",
        ],
        activities: &[CallsApi, ReadsSecrets],
    },
    KnownController {
        namespaces: &["kube-system", "calico-system", "tigera-operator"],
        images: &["cilium/cilium", "calico/node", "tigera/operator"],
        accounts: &["cilium", "calico-node", "tigera-operator"],
        activities: &[CallsApi, ManagesNodes],
    },
    KnownController {
        namespaces: &["falco"],
        images: &["falcosecurity/falco", "falcosecurity/falco-no-driver"],
        accounts: &["falco"],
        activities: &[CallsApi, ManagesNodes],
    },
];

/// The Falco rules that each activity triggers.
const FALCO_RULES_BY_ACTIVITY: [(ControllerActivity, &[&str]); 3] = [
    (
        CallsApi,
        &[
            "Contact K8S API Server From Container",
            "K8s Serviceaccount Created",
            "K8s ConfigMap Created",
            "K8s ConfigMap Deleted",
        ],
    ),
    (
        ReadsSecrets,
        &[
            "Read sensitive file untrusted",
            "Read sensitive file trusted after startup",
            "Search Private Keys or Passwords",
            "Read ssh information",
            "K8s Secret Created",
            "K8s Secret Deleted",
            "K8s Secret Get Successfully",
            "K8s Secret Get Unsuccessfully Tried",
            "Create/Modify Configmap With Private Credentials",
        ],
    ),
    (
        ManagesNodes,
        &[
            "Launch Privileged Container",
            "Launch Sensitive Mount Container",
            "Launch Excessively Capable Container",
            "Mount Launched in Privileged Container",
            "Change thread namespace",
            "Create Privileged Pod",
            "Create Sensitive Mount Pod",
            "Create HostNetwork Pod",
            "Create Hostnetwork Pod",
            "Create HostPid Pod",
        ],
    ),
];

/// Classifies an event by whether its activity is normal for the workload.
pub(super) fn classify_security_event(event: &SecurityEvent) -> SecurityEventClass {
    let activity = FALCO_RULES_BY_ACTIVITY
        .iter()
        .find(|(_, rules)| {
            rules
                .iter()
                .any(|rule| rule.eq_ignore_ascii_case(&event.rule))
        })
        .map(|(activity, _)| *activity);
    let who = WorkloadIdentity::from_event(event);
    let known = KNOWN_CONTROLLERS
        .iter()
        .find(|controller| who.matches_controller(controller))
        .map(|controller| controller.activities);
    match known.or_else(|| who.is_operator().then_some(&[CallsApi][..])) {
        None => SecurityEventClass::Unknown,
        Some(activities) if activity.is_some_and(|activity| activities.contains(&activity)) => {
            SecurityEventClass::Expected
        }
        Some(_) => SecurityEventClass::Unusual,
    }
}

struct WorkloadIdentity<'a> {
    namespace: &'a str,
    image: &'a str,
    account: &'a str,
}

impl<'a> WorkloadIdentity<'a> {
    fn from_event(event: &'a SecurityEvent) -> Self {
        let field = |names: &[&str]| {
            names
                .iter()
                .find_map(|name| event.fields.get(*name))
                .map_or("", String::as_str)
        };
        let account = field(&[
            "k8s.sa.name",
            "k8s.pod.serviceaccount",
            "k8smeta.sa.name",
            "ka.user.name",
        ]);
        // The audit log writes `system:serviceaccount:NAMESPACE:NAME`.
        let (in_namespace, account) = match account
            .strip_prefix("system:serviceaccount:")
            .and_then(|rest| rest.split_once(':'))
        {
            Some((namespace, account)) => (namespace, account),
            None => ("", account),
        };
        let namespace = if in_namespace.is_empty() {
            event.resource.service.namespace.as_str()
        } else {
            in_namespace
        };
        let image = field(&[
            "container.image.repository",
            "container.image",
            "ka.req.pod.containers.image.repository",
        ]);
        Self {
            namespace,
            image: image.split('@').next().unwrap_or(image),
            account,
        }
    }

    fn matches_controller(&self, controller: &KnownController) -> bool {
        let image = self
            .image
            .rsplit_once('/')
            .map_or(self.image, |(path, last)| {
                &self.image[..path.len() + 1 + last.find(':').unwrap_or(last.len())]
            });
        let has_image = controller.images.iter().any(|known| {
            image
                .strip_suffix(known)
                .is_some_and(|rest| rest.is_empty() || rest.ends_with('/'))
        });
        let agrees = [
            controller.namespaces.contains(&self.namespace),
            has_image,
            controller.accounts.contains(&self.account),
        ];
        agrees.into_iter().filter(|one| *one).count() >= 2
    }

    /// Returns true if "operator" appears in the image name and in the service account or
    /// namespace.
    fn is_operator(&self) -> bool {
        let name = self.image.rsplit('/').next().unwrap_or_default();
        name.contains("operator")
            && (self.account.contains("operator") || self.namespace.contains("operator"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::emitter::{resource, security_event};
    use SecurityEventClass::{Expected, Unknown, Unusual};

    const IMAGE: &str = "container.image.repository";
    const READS: &str = "Read sensitive file untrusted";

    fn classify_event(namespace: &str, rule: &str, fields: &[(&str, &str)]) -> SecurityEventClass {
        let mut event = security_event(resource("cert-manager", ""), 0, "Warning", rule);
        event.resource.service.namespace = namespace.to_owned();
        event.resource.pod = None;
        event.fields = fields.iter().map(|&(k, v)| (k.into(), v.into())).collect();
        classify_security_event(&event)
    }

    #[test]
    fn controller_must_match_two_of_namespace_image_and_account() {
        let image = Some((IMAGE, "registry.corp:5000/jetstack/cert-manager-controller"));
        let foreign_image = Some((IMAGE, "evil/cert-manager-controller"));
        let account = Some(("k8s.sa.name", "cert-manager"));
        let user = Some((
            "ka.user.name",
            "system:serviceaccount:cert-manager:cert-manager",
        ));
        let privileged = "Launch Privileged Container";
        for (namespace, rule, field, class) in [
            ("cert-manager", READS, image, Expected),
            ("shop", "K8s Secret Get Successfully", user, Expected),
            ("cert-manager", READS, account, Expected),
            ("cert-manager", READS, None, Unknown),
            ("shop", READS, image, Unknown),
            ("cert-manager", READS, foreign_image, Unknown),
            ("cert-manager", privileged, image, Unusual),
        ] {
            let found = classify_event(namespace, rule, field.as_slice());
            assert_eq!(found, class, "{namespace} {rule} {field:?}");
        }
    }

    #[test]
    fn only_api_calls_are_expected_of_an_operator() {
        let fields = [
            (IMAGE, "quay.io/strimzi/operator"),
            ("k8s.sa.name", "strimzi-cluster-operator"),
        ];
        let calls_api = "Contact K8S API Server From Container";
        assert_eq!(classify_event("kafka", calls_api, &fields), Expected);
        assert_eq!(classify_event("kafka", READS, &fields), Unusual);
    }
}
