"""The repositories of the GitOps tests. Each workload is called `api`, and has a namespace of its own."""

import json
from dataclasses import dataclass

from gitops_servers import FORGE
from workloads import Json

# A person merges into the first, Picket into the second, and Picket may not use the third.
PROTECTED, OPEN, FOREIGN = "protected", "open", "foreign"
LAYOUTS = ("plain", "overlay", "chart", "inline")
# The image `app:2` has this file, and crashes.
BUG = "/etc/os-release"
MANIFEST = """apiVersion: apps/v1
kind: Deployment
metadata:
  name: api
spec:
  replicas: 1
  selector: {matchLabels: {app: api}}
  template:
    metadata:
      labels: {app: api}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: load, hostPath: {path: LOAD_FOLDER, type: DirectoryOrCreate}}]
      containers:
        - name: api
          image: app:1
          imagePullPolicy: Never
          env: [{name: BUFFER, value: "SIZE"}]
          command: [sh, -c]
          args:
            - sleep 4; test ! -e /etc/os-release || exit 1; until test -e /load/high; do sleep 3; done;
              mkfifo /tmp/full; exec 3<>/tmp/full; exec dd if=/dev/zero of=/tmp/full bs=$BUFFER
          volumeMounts: [{name: load, mountPath: /load}]
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits:
              memory: 32Mi # measured in spring
"""
# It needs both the ConfigMap and its own variable, so a rollback alone does not repair it.
CONFIGURED = (
    MANIFEST.replace("command:", "envFrom: [{configMapRef: {name: api}}]\n          command:").replace(
        "sleep 4;", "sleep 4; test $MODE$BUFFER = good1M || exit 1;"
    )
    + "---\napiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: api\ndata:\n  MODE: good\n"
)
TEMPLATE = MANIFEST.replace("app:1", "app:{{ .Values.image.tag }}").replace("SIZE", "{{ .Values.buffer }}")
CHART = {
    "chart/Chart.yaml": "apiVersion: v2\nname: api\nversion: 1.0.0\n",
    "chart/templates/api.yaml": TEMPLATE.partition("resources:")[0] + "resources: {{ toJson .Values.resources }}\n",
    "chart/values.yaml": "resources:\n  requests: {cpu: 10m, memory: 16Mi}\n  limits: {memory: 32Mi}\n",
    "chart/values-staging.yaml": "buffer: 1M\nimage: {tag: 1}\n",
}
OVERLAY = """resources: [../../base]
images:
  - name: app
    newTag: "1"
patches:
  - target: {kind: Deployment}
    patch: |
      - {op: replace, path: /spec/template/spec/containers/0/env/0/value, value: SIZE}
"""
INLINE = """apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: NAME, namespace: argocd}
spec:
  project: default
  destination: {server: "https://kubernetes.default.svc", namespace: NAME}
  syncPolicy: {automated: {selfHeal: true}}
  source:
    repoURL: ADDRESS
    path: chart
    helm:
      valuesObject:
        buffer: SIZE
        image: {tag: "1"}
"""
SHARED = {
    **CHART,
    "base/kustomization.yaml": "resources: [api.yaml]\n",
    "base/api.yaml": MANIFEST,
    "overlays/staging/kustomization.yaml": OVERLAY.replace("SIZE", "1M"),
}


def url_of(repository: str) -> str:
    return f"{FORGE}/ann/{repository}.git"


def custom_object(version: str, kind: str, namespace: str, name: str, spec: Json) -> Json:
    return {"apiVersion": version, "kind": kind, "metadata": {"namespace": namespace, "name": name}, "spec": spec}


def application(name: str, repository: str, source: Json, is_automatic: bool = True) -> Json:
    spec = {
        "project": "default",
        "source": {"repoURL": url_of(repository), "targetRevision": "HEAD", **source},
        "destination": {"server": "https://kubernetes.default.svc", "namespace": name},
        "syncPolicy": {"automated": {"selfHeal": True}} if is_automatic else {},
    }
    first_sync: Json = {} if is_automatic else {"operation": {"sync": {}}}
    return custom_object("argoproj.io/v1alpha1", "Application", "argocd", name, spec) | first_sync


@dataclass
class App:
    name: str
    layout: str
    # `oom` needs more memory than its limit once the load is high, and `release` later gets `app:2`.
    # `settings` later gets a bad variable and a bad ConfigMap in one commit.
    fault: str
    repository: str = PROTECTED
    is_automatic: bool = True

    @property
    def file(self) -> str:
        return {
            "plain": f"plain/{self.name}/api.yaml",
            "overlay": f"overlays/{self.name}/kustomization.yaml",
            "chart": f"chart/values-{self.name}.yaml",
            "inline": f"apps/{self.name}.yaml",
            "helm-release": f"releases/{self.name}/release.yaml",
        }[self.layout]

    def text(self) -> str:
        chart = {"spec": {"chart": "./chart", "sourceRef": {"kind": "GitRepository", "name": "deploy"}}}
        spec = {"interval": "1m", "chart": chart, "values": {"buffer": "SIZE", "image": {"tag": "1"}}}
        release = custom_object("helm.toolkit.fluxcd.io/v2", "HelmRelease", self.name, "api", spec)
        text = {
            "plain": CONFIGURED if self.fault == "settings" else MANIFEST,
            "overlay": OVERLAY,
            "chart": 'buffer: SIZE\nimage:\n  tag: "1"\n',
            "inline": INLINE.replace("NAME", self.name).replace("ADDRESS", url_of(self.repository)),
            "helm-release": "".join(f"{key}: {json.dumps(value)}\n" for key, value in release.items()),
        }[self.layout]
        return text.replace("SIZE", "36M" if self.fault == "oom" else "1M")

    def released_text(self) -> str:
        if self.fault == "settings":
            return self.text().replace("MODE: good", "MODE: bad").replace('"1M"', '"2M"')
        return self.text().replace("app:1", "app:2").replace('"1"', '"2"')

    def application(self) -> Json:
        helm = {"helm": {"valueFiles": [f"values-{self.name}.yaml"]}} if self.layout == "chart" else {}
        source = {"path": self.file.rpartition("/")[0], **helm}
        return application(self.name, self.repository, source, self.is_automatic)


ARGO_CD_APPS = [
    *(App(f"{layout}-{fault}", layout, fault) for layout in LAYOUTS for fault in ("oom", "release")),
    App("restored", "plain", "settings"),
    App("unmerged", "plain", "oom"),
    App("no-access", "plain", "oom", FOREIGN),
    App("pushed", "overlay", "oom", OPEN),
    App("manual", "plain", "oom", OPEN, is_automatic=False),
    App("held-back", "plain", "oom", OPEN, is_automatic=False),
]
FLUX_APPS = [App("flux-overlay", "overlay", "oom"), App("flux-release", "helm-release", "oom")]
