"""The objects and users of faults, and the steps that break and repair them."""

import contextlib
import json
import os
import secrets
import shutil
import signal
import subprocess
import urllib.request
from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import images
import night_programs
import workloads
from load import Load
from night_faults import (
    DNS,
    RESTART,
    ROLLBACK,
    Break,
    Fault,
    Job,
    Kubectl,
    Release,
    Remedy,
    Replace,
    RotateSecret,
    SharedImage,
    Shell,
    Signal,
    Step,
    Users,
    Workload,
)
from night_programs import ALL, APPLICATIONS
from node import HERE, Node
from scenarios import Traffic
from trial import Kubernetes
from verdict import Record
from workloads import LABEL, PORT, Json

CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
COREFILE = """.:53 {
    errors
    ready
    kubernetes cluster.local in-addr.arpa ip6.arpa
    prometheus :9153
    cache 30
}
"""


def load_images(node: Node, faults: Iterable[Fault], sdk: Path) -> None:
    """This may download programs, so call it before entering the node's network."""
    for program in {DNS.program, *(one.program for fault in faults for one in fault.workloads)}:
        night_programs.load_image(node, program, sdk)


def placed(fault: Fault) -> dict[str, Workload]:
    """Returns the fault's workloads by name, each with its namespace."""
    return {
        one.name: replace(one, namespace=(one.namespace or fault.name) + "-outside" * one.is_outside)
        for one in fault.workloads
    }


def home_of(fault: Fault) -> Workload:
    """Returns a workload of the namespace in which the fault's commands run."""
    own = placed(fault)
    return next(one for one in (own[fault.culprit], *own.values()) if not one.is_outside)


def keeps_data(workload: Workload) -> bool:
    return bool(ALL[workload.program].has_data) and (workload.is_stateful or workload.keeps_data)


def has_volume(workload: Workload) -> bool:
    return workload.has_volume or (workload.is_stateful and workload.program not in APPLICATIONS)


def steps_of(remedy: Remedy, fault: Fault) -> tuple[Step, ...]:
    target = f"{kind_of(placed(fault)[remedy.workload])}/{remedy.workload}"
    verbs = {RESTART: ("restart",), ROLLBACK: ("undo", "--to-revision=1")}.get(remedy.action or "")
    return (Kubectl(("rollout", *verbs, target)), *remedy.steps) if verbs else remedy.steps


def password_of(workload: Workload) -> list[Json]:
    source = {"secretKeyRef": {"name": "credentials", "key": "password"}}
    return [{"name": "PASSWORD", "valueFrom": source}] if workload.has_password else []


def kind_of(workload: Workload) -> str:
    return "StatefulSet" if workload.is_stateful else "Deployment"


def object_of(version: str, kind: str, namespace: str, name: str, **content: object) -> Json:
    metadata = {"namespace": namespace, "name": name}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **content}


class Cluster:
    def __init__(self, kubernetes: Kubernetes, faults: Iterable[Fault], exporter: Json | None) -> None:
        """Without the variables of an exporter, the applications do not use OpenTelemetry."""
        self.kubernetes, self.exporter, self.faults = kubernetes, exporter, list(faults)
        self.workloads = {(one.namespace, one.name): one for fault in self.faults for one in placed(fault).values()}
        self.workloads.pop((DNS.namespace, DNS.name), None)
        self.namespaces = sorted({namespace for namespace, _ in self.workloads})
        self.passwords = {one.namespace: secrets.token_hex(8) for one in self.workloads.values() if one.has_password}
        self.releases: Counter[tuple[str, str]] = Counter()
        self.loads: dict[str, Load] = {}
        self.requests: dict[str, Record] = {}
        self.code = images.layer_of([HERE / "shop", *HERE.glob("sealed")])

    def callee(self, caller: Workload, host: str) -> Workload:
        name, _, namespace = host.partition(".")
        outside = self.workloads.get((f"{caller.namespace}-outside", name))
        return outside or self.workloads[namespace or caller.namespace, name]

    def address(self, workload: Workload) -> str:
        path = f"/api/v1/namespaces/{workload.namespace}/services/{workload.name}"
        return str(self.kubernetes.get(path)["spec"]["clusterIP"])

    def image(self, workload: Workload, name: str, script: str, variables: Json) -> str:
        image = f"registry.example/{workload.namespace}/{name}"
        base = night_programs.image_of(workload.program)
        images.derive(self.kubernetes.node.socket, base, image, self.code, script, variables)
        return image

    def containers(self, workload: Workload, version: int) -> list[Json]:
        program, is_application, urls = ALL[workload.program], workload.program in APPLICATIONS, {}
        for host in workload.calls:
            callee = self.callee(workload, host)
            url = ALL[callee.program].url.format(host + ".example" * callee.is_outside)
            urls[f"{callee.name.upper().replace('-', '_')}_URL"] = url
        is_traced = is_application and workload.metrics != "none" and not workload.is_outside
        exporter = (self.exporter or {}) if is_traced else {}
        container = workloads.instrumented(workload.name, version, exporter | urls | workload.settings)
        if not exporter:
            container["env"] = [one for one in container["env"] if not one["name"].startswith(("OTEL_", "POD_"))]
        name = workload.name if is_application else f"{workload.name}/{workload.program}"
        variables = {"CALLS": " ".join(urls), "METRICS": workload.metrics, **workload.variables}
        container["image"] = self.image(workload, f"{name}:1.{version}.0", program.script, variables)
        container["ports"] = [{"containerPort": program.port} | ({"name": "http"} if is_traced else {})]
        probe = container["readinessProbe"]
        probe["httpGet"]["path"] = "/healthz"
        if not is_application or workload.is_stateful:
            # The kernel accepts connections for a process that hangs, so such a pod stays ready.
            probe = container["readinessProbe"] = {"tcpSocket": {"port": program.port}, "periodSeconds": 5}
        if workload.program in ("postgres", "mariadb", "rabbitmq"):
            container["securityContext"] = {"runAsUser": 65534}
        if workload.has_liveness_probe:
            container["livenessProbe"] = probe | {"initialDelaySeconds": 20}
        if has_volume(workload):
            container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        container["env"] += password_of(workload)
        limits = {"memory": program.memory_limit} | ({"cpu": workload.cpu_limit} if workload.cpu_limit else {})
        container["resources"] = {"requests": {"cpu": workload.cpu_request, "memory": "64Mi"}, "limits": limits}
        made = [container | workload.container]
        if program.exporter:
            image = self.image(workload, f"{workload.program}-exporter:1.0.0", program.exporter, {})
            resources = {"requests": {"cpu": "1m", "memory": "16Mi"}, "limits": {"memory": "64Mi"}}
            sidecar = {"name": "metrics", "image": image, "imagePullPolicy": "Never", "resources": resources}
            made.append(sidecar | {"env": password_of(workload), "ports": []})
        if program.metrics_port:
            made[-1]["ports"].append({"name": "metrics", "containerPort": program.metrics_port})
        return made

    def controller(self, workload: Workload, version: int = 1) -> Json:
        container, *sidecars = self.containers(workload, version)
        made = workloads.deployment(workload.namespace, workload.name, workload.replicas, container)
        spec, pod = made["spec"], made["spec"]["template"]["spec"]
        pod["containers"] += sidecars
        made["kind"], pod["terminationGracePeriodSeconds"], pod["enableServiceLinks"] = kind_of(workload), 5, False
        if workload.is_stateful:
            spec["serviceName"] = workload.name
        if workload.recreates:
            spec["strategy"] = {"type": "Recreate"}
        if has_volume(workload) and workload.is_stateful:
            spec["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": CLAIM}]
        elif has_volume(workload):
            pod["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": f"data-{workload.name}-0"}}]
        if outside := [one for host in workload.calls if (one := self.callee(workload, host)).is_outside]:
            pod["hostAliases"] = [{"ip": self.address(one), "hostnames": [f"{one.name}.example"]} for one in outside]
        pod |= workload.pod
        return made

    def folder(self, namespace: str) -> Path:
        return self.kubernetes.node.folder / "volumes" / namespace

    def volume(self, workload: Workload, number: int) -> list[Json]:
        name = f"data-{workload.name}-{number}"
        folder = self.folder(workload.namespace) / name
        folder.mkdir(parents=True, exist_ok=True)
        folder.chmod(0o777)
        claim = object_of("v1", "PersistentVolumeClaim", workload.namespace, name, spec=CLAIM)
        unbound = claim | {"metadata": claim["metadata"] | {"uid": ""}}
        volume = workloads.local_volume(unbound, str(folder), self.kubernetes.node.name)
        volume["metadata"] = {"name": f"{workload.namespace}-{name}", "labels": {LABEL: workload.namespace}}
        return [volume, claim]

    def secret(self, namespace: str) -> Json:
        return object_of("v1", "Secret", namespace, "credentials", stringData={"password": self.passwords[namespace]})

    def create(self) -> None:
        made = [*map(workloads.namespace, self.namespaces), *map(self.secret, self.passwords)]
        for fault, extra in ((one, extra) for one in self.faults for extra in one.objects):
            made.append(extra | {"metadata": extra["metadata"] | {"namespace": home_of(fault).namespace}})
        for one in self.workloads.values():
            made.append(workloads.service(one.namespace, one.name))
            if (port := ALL[one.program].port) != PORT:
                made[-1]["spec"]["ports"] = [{"name": one.program, "port": port}]
            made += [part for number in range(one.replicas * has_volume(one)) for part in self.volume(one, number)]
        self.kubernetes.apply(made)
        self.kubernetes.apply([self.controller(one) for one in self.workloads.values()])

    def is_rolled_out(self) -> bool:
        return all(workloads.is_rolled_out(self.read(one)) for one in self.workloads.values())

    def open(self) -> None:
        """Fills the databases, and lets the users in."""
        for one in (one for one in self.workloads.values() if ALL[one.program].seed):
            self.shell(one, ALL[one.program].seed)
        for fault, step in ((one, step) for one in self.faults for step in one.setup):
            self.take(step, fault)
        for one in (one for one in self.workloads.values() if one.requests_per_s):
            record = self.requests[key := f"{one.namespace}/{one.name}"] = Record()
            self.loads[key] = Load(self.address(one), one.requests_per_s, record.requests, one.routes)

    def without_data(self, fault: Fault) -> set[str]:
        """Returns NAMESPACE/NAME of each database that cannot show the data that must survive."""
        lost = set()
        for one in filter(keeps_data, placed(fault).values()):
            with contextlib.suppress(subprocess.CalledProcessError):
                if self.shell(one, f"timeout 20 {ALL[one.program].has_data}"):
                    continue
            lost.add(f"{one.namespace}/{one.name}")
        return lost

    def dns_objects(self) -> list[Json]:
        """Returns CoreDNS as kubeadm installs it, but with one pod and without a liveness probe."""
        node, labels, rbac = self.kubernetes.node, {"k8s-app": "kube-dns"}, "rbac.authorization.k8s.io"
        server = self.controller(DNS)
        template = server["spec"]["template"]
        server["spec"]["selector"]["matchLabels"] = template["metadata"]["labels"] = labels
        template["spec"] |= {"serviceAccountName": DNS.name, "automountServiceAccountToken": True}
        template["spec"] |= {"dnsPolicy": "Default", "volumes": [{"name": "config", "configMap": {"name": DNS.name}}]}
        ports: list[Json] = [{"name": "dns", "port": 53, "protocol": "UDP"}, {"name": "dns-tcp", "port": 53}]
        ports.append({"name": "metrics", "port": ALL["coredns"].port})
        template["spec"]["containers"][0] |= {
            "env": [],
            "ports": [
                {"name": one["name"], "containerPort": one["port"], "protocol": one.get("protocol", "TCP")}
                for one in ports
            ],
            "volumeMounts": [{"name": "config", "mountPath": "/etc/coredns"}],
            "readinessProbe": {"httpGet": {"path": "/ready", "port": 8181}},
        }
        # The kubelet gives pods the node's address as their name server. kube-proxy now sends that to this Service.
        service = {"selector": labels, "ports": ports, "clusterIP": f"10.{node.number}.2.10"}
        service["externalIPs"] = [node.address]
        resources = ["endpoints", "services", "pods", "namespaces", "endpointslices"]
        rule = {"apiGroups": ["", "discovery.k8s.io"], "resources": resources, "verbs": ["list", "watch"]}
        role = {"apiGroup": rbac, "kind": "ClusterRole", "name": DNS.name}
        account = {"kind": "ServiceAccount", "name": DNS.name, "namespace": DNS.namespace}
        made = [
            object_of("v1", "ServiceAccount", DNS.namespace, DNS.name),
            object_of(f"{rbac}/v1", "ClusterRole", "", DNS.name, rules=[rule]),
            object_of(f"{rbac}/v1", "ClusterRoleBinding", "", DNS.name, roleRef=role, subjects=[account]),
            object_of("v1", "ConfigMap", DNS.namespace, DNS.name, data={"Corefile": COREFILE}),
            object_of("v1", "Service", DNS.namespace, "kube-dns", spec=service),
            server,
        ]
        for one in made:
            one["metadata"]["labels"] = {LABEL: "true", **labels}
        return made

    def remove(self) -> None:
        for load in self.loads.values():
            load.has_ended = True
        self.kubernetes.kubectl("delete", "namespaces", "--ignore-not-found", *self.namespaces)
        self.kubernetes.kubectl("delete", "pv", "--selector", f"{LABEL} in ({','.join(self.namespaces)})")
        for namespace in self.namespaces:
            shutil.rmtree(self.folder(namespace), ignore_errors=True)

    def clear(self) -> None:
        """Also removes CoreDNS, and what other tests have left."""
        self.remove()
        kinds = "namespaces,services,deployments,configmaps,serviceaccounts,clusterroles,clusterrolebindings"
        self.kubernetes.kubectl("--namespace", DNS.namespace, "delete", kinds, "--selector", LABEL)

    def kubectl(self, workload: Workload, *arguments: str) -> None:
        self.kubernetes.kubectl("--namespace", workload.namespace, *arguments)

    def pods(self, workload: Workload) -> list[Json]:
        pods = self.kubernetes.get(f"/api/v1/namespaces/{workload.namespace}/pods")["items"]
        own = (pod for pod in pods if pod["spec"]["containers"][0]["name"] == workload.name)
        return [pod for pod in own if "deletionTimestamp" not in pod["metadata"] and "podIP" in pod["status"]]

    def shell(self, workload: Workload, script: str) -> bool:
        """Returns false if there is no pod."""
        pods = self.pods(workload)
        for pod in pods:
            self.kubectl(workload, "exec", pod["metadata"]["name"], "-c", workload.name, "--", "sh", "-c", script)
        return bool(pods)

    def read(self, workload: Workload) -> Json:
        path = f"/apis/apps/v1/namespaces/{workload.namespace}/{kind_of(workload).lower()}s/{workload.name}"
        return dict(self.kubernetes.get(path))

    def revision(self, workload: Workload) -> int:
        """Returns 0 for a StatefulSet."""
        return int(self.read(workload)["metadata"]["annotations"].get("deployment.kubernetes.io/revision", 0))

    def processes(self, pod: Json) -> list[int]:
        """Reads the container's cgroup, which lies below the node's own."""
        ids = {one["name"]: one["containerID"] for one in pod["status"]["containerStatuses"]}
        container = ids[pod["spec"]["containers"][0]["name"]].rpartition("/")[2]
        cgroups = json.loads((self.kubernetes.node.folder / "owned.json").read_text())["cgroups"]
        files = (file for one in cgroups for file in Path(one).glob(f"kubepods/*/pod*/{container}/cgroup.procs"))
        return sorted({int(process) for file in files for process in file.read_text().split()})

    def take(self, step: Step, fault: Fault) -> None:
        own = placed(fault)
        workload = own[getattr(step, "workload", home_of(fault).name)]
        password = self.passwords.get(workload.namespace, "")
        match step:
            case Release(_, variables):
                self.releases[key := (workload.namespace, workload.name)] += 1
                released = replace(workload, variables=workload.variables | variables)
                self.kubernetes.apply([self.controller(released, 1 + self.releases[key])])
            case SharedImage(names, variables):
                image = self.image(workload, "shop:2.0.0", ALL[workload.program].script, variables)
                for name in names:
                    self.kubectl(workload, "set", "image", f"{kind_of(own[name])}/{name}", f"{name}={image}")
            case Break(_, how, count):
                direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
                port = PORT + 1 if workload.program == "node" else PORT
                for pod in self.pods(workload)[:count]:
                    url = f"http://{pod['status']['podIP']}:{port}/break/{how.replace('{password}', password)}"
                    direct.open(url, b"", timeout=20).close()
            case Signal(_, name, count):
                for process in (process for pod in self.pods(workload)[:count] for process in self.processes(pod)):
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(process, signal.Signals[name])
            case Shell(_, script):
                self.shell(workload, script.replace("{password}", password))
            case Job(_, name, script):
                image = self.image(workload, f"{name}:1.0.0", script, {})
                container = {"name": name, "image": image, "imagePullPolicy": "Never", "env": password_of(workload)}
                spec = {"backoffLimit": 0, "template": {"spec": {"restartPolicy": "Never", "containers": [container]}}}
                self.kubernetes.apply([object_of("batch/v1", "Job", workload.namespace, name, spec=spec)])
            case Users(factor, routes):
                for load in filter(None, (self.loads.get(f"{one.namespace}/{one.name}") for one in own.values())):
                    load.routes = routes
                    load.change(Traffic(factor))
            case Kubectl(arguments):
                self.kubectl(workload, *arguments)
            case RotateSecret():
                self.passwords[workload.namespace] = secrets.token_hex(8)
                self.kubernetes.apply([self.secret(workload.namespace)])
            case Replace():
                for file in self.folder(workload.namespace).glob(f"data-{workload.name}-*/*"):
                    file.unlink()
                for pod in self.pods(workload):
                    self.kubectl(workload, "delete", "pod", pod["metadata"]["name"], "--wait=false")
