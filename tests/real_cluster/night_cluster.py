"""The images and objects of `night`, and the steps that break them."""

import contextlib
import json
import os
import secrets
import shutil
import signal
import urllib.request
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import images
import workloads
from night_faults import DNS, Break, Fault, Kubectl, Release, Replace, RotateSecret, Shell, Signal, Step, Workload
from node import ENVIRONMENT, HERE, PROGRAMS, Failure, Node, require_programs
from trial import Kubernetes
from workloads import LABEL, PORT, Json

PORTS = {"postgres": 5432, "redis": 6379, "coredns": 9153}
URLS = {"postgres": "postgresql://app@{}:5432/postgres", "redis": "redis://{}:6379"}
VOLUMES = Path("/var/lib/night")
SCRIPTS = {
    "postgres": """[ -d /tmp/data ] || { echo "$PASSWORD" > /tmp/password
        initdb -D /tmp/data -U app --pwfile /tmp/password --auth-local trust --no-sync
        printf 'local all all trust\\nhost all all all md5\\n' > /tmp/data/pg_hba.conf; }
        exec postgres -D /tmp/data -k /tmp -h 0.0.0.0 -c shared_buffers=16MB -c fsync=off""",
    "redis": """mkdir -p /data
        exec redis-server --dir /data --save '' --protected-mode no --requirepass "$PASSWORD" """,
    "nginx": """echo "daemon off; user nobody nobody; pid /tmp/pid; events {} http { access_log off;
        server { listen 8080; location / { proxy_pass ${CALLS%/items}; } } }" > /tmp/nginx.conf
        mkdir -p /var/lib/nginx; exec nginx -e stderr -c /tmp/nginx.conf""",
}
COREFILE = """.:53 {
    errors
    ready
    kubernetes cluster.local in-addr.arpa ip6.arpa
    prometheus :9153
    cache 30
}
"""


def load_images(node: Node, sdk: Path) -> None:
    require_programs({"redis-server": "redis-server", "nginx": "nginx"})
    server = max(Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=None)
    if not server:
        raise Failure("PostgreSQL is missing; install it with `apt-get install postgresql`")

    def find(*names: str) -> list[Path]:
        return [Path(shutil.which(name, path=ENVIRONMENT["PATH"]) or name) for name in names]

    home = server.parent.parent
    data = [home / "lib/plpgsql.so", home / "lib/dict_snowball.so", Path("/usr/share/postgresql", home.name)]
    programs = [server.with_name(name) for name in ("postgres", "initdb", "psql")]
    images.load_with_shell(node.socket, "postgres:local", programs, [*data, Path("/usr/share/zoneinfo/UTC")])
    images.load_with_shell(node.socket, "redis:local", find("redis-server", "redis-cli"))
    images.load_with_shell(node.socket, "nginx:local", find("nginx"))
    images.load_program(node.socket, "coredns:local", PROGRAMS / "bin/coredns")
    images.load_python(node.socket, "application:local", HERE / "night_service.py", sdk)


def placed(fault: Fault) -> dict[str, Workload]:
    """Returns the fault's workloads by name, each with its namespace."""
    return {one.name: replace(one, namespace=one.namespace or fault.name) for one in fault.workloads}


def kind_of(workload: Workload) -> str:
    return "StatefulSet" if workload.is_stateful else "Deployment"


def object_of(version: str, kind: str, namespace: str, name: str, **content: object) -> Json:
    metadata = {"namespace": namespace, "name": name}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **content}


class Cluster:
    def __init__(self, kubernetes: Kubernetes, faults: Iterable[Fault], exporter: Json | None) -> None:
        """Without the variables of an exporter, the applications have metrics for Prometheus instead."""
        self.kubernetes, self.exporter = kubernetes, exporter
        self.workloads = {(one.namespace, one.name): one for fault in faults for one in placed(fault).values()}
        self.workloads.pop((DNS.namespace, DNS.name), None)
        self.passwords = {one.namespace: secrets.token_hex(8) for one in self.workloads.values() if one.has_password}
        self.version = 1

    def url(self, caller: Workload, host: str) -> str:
        name, _, namespace = host.partition(".")
        callee = self.workloads[namespace or caller.namespace, name]
        return URLS.get(callee.program, f"http://{{}}:{PORT}/items").format(host)

    def container(self, workload: Workload, version: int) -> Json:
        calls = {"CALLS": " ".join(self.url(workload, host) for host in workload.calls)} if workload.calls else {}
        is_traced = self.exporter is not None and workload.program == "service" and workload.metrics != "none"
        telemetry = {"TELEMETRY": "otel", **(self.exporter or {})} if is_traced else {"TELEMETRY": workload.metrics}
        variables = {"VERSION": version, **telemetry, **calls, **workload.variables}
        container = workloads.instrumented(workload.name, version, variables)
        if not is_traced:
            container["env"] = [one for one in container["env"] if not one["name"].startswith(("OTEL_", "POD_"))]
        port = PORTS.get(workload.program, PORT)
        container |= {"image": "application:local", "ports": [{"containerPort": port}]}
        probe = container["readinessProbe"]
        probe["httpGet"]["path"] = "/healthz"
        if workload.program != "service":
            container["image"] = f"{workload.program}:local"
        if workload.program in SCRIPTS:
            container["command"] = ["sh", "-c", SCRIPTS[workload.program]]
        if workload.program in SCRIPTS or workload.is_stateful:
            # The kernel accepts connections for a process that hangs, so such a pod stays ready.
            probe = container["readinessProbe"] = {"tcpSocket": {"port": port}, "periodSeconds": 5}
        if workload.program == "postgres":
            container["securityContext"] = {"runAsUser": 65534}
        if workload.has_liveness_probe:
            container["livenessProbe"] = probe | {"initialDelaySeconds": 20}
        if workload.has_password:
            source = {"secretKeyRef": {"name": "credentials", "key": "password"}}
            container["env"].append({"name": "PASSWORD", "valueFrom": source})
        limits = {"memory": "200Mi"} | ({"cpu": workload.cpu_limit} if workload.cpu_limit else {})
        container["resources"] = {"requests": {"cpu": workload.cpu_request, "memory": "64Mi"}, "limits": limits}
        return container

    def controller(self, workload: Workload, version: int = 1) -> Json:
        made = workloads.deployment(
            workload.namespace, workload.name, workload.replicas, self.container(workload, version)
        )
        spec, pod = made["spec"], made["spec"]["template"]["spec"]
        made["kind"], pod["terminationGracePeriodSeconds"], pod["enableServiceLinks"] = kind_of(workload), 5, False
        if workload.is_stateful:
            # With the default policy, a restart would wait for ever for a pod that is not ready.
            spec |= {"serviceName": workload.name, "podManagementPolicy": "Parallel"}
        if workload.recreates:
            spec["strategy"] = {"type": "Recreate"}
        if workload.has_volume:
            folder = {"path": str(VOLUMES / workload.namespace / workload.name), "type": "DirectoryOrCreate"}
            pod["volumes"] = [{"name": "data", "hostPath": folder}]
            pod["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        return made

    def secret(self, namespace: str) -> Json:
        return object_of("v1", "Secret", namespace, "credentials", stringData={"password": self.passwords[namespace]})

    def objects(self) -> list[Json]:
        made = [workloads.namespace(name) for name in sorted({namespace for namespace, _ in self.workloads})]
        made += map(self.secret, self.passwords)
        for one in self.workloads.values():
            service = workloads.service(one.namespace, one.name)
            if one.program in PORTS:
                service["spec"]["ports"] = [{"name": one.program, "port": PORTS[one.program]}]
            made += [service, self.controller(one)]
        return made

    def dns_objects(self) -> list[Json]:
        """Returns CoreDNS as kubeadm installs it, but with one pod and without a liveness probe."""
        node, labels, rbac = self.kubernetes.node, {"k8s-app": "kube-dns"}, "rbac.authorization.k8s.io"
        server = self.controller(DNS)
        template = server["spec"]["template"]
        server["spec"]["selector"]["matchLabels"] = template["metadata"]["labels"] = labels
        template["spec"] |= {"serviceAccountName": DNS.name, "automountServiceAccountToken": True}
        template["spec"] |= {"dnsPolicy": "Default", "volumes": [{"name": "config", "configMap": {"name": DNS.name}}]}
        ports: list[Json] = [{"name": "dns", "port": 53, "protocol": "UDP"}, {"name": "dns-tcp", "port": 53}]
        ports.append({"name": "metrics", "port": PORTS["coredns"]})
        template["spec"]["containers"][0] |= {
            "args": ["-conf", "/etc/coredns/Corefile"],
            "env": [],
            "ports": [{"containerPort": one["port"], "protocol": one.get("protocol", "TCP")} for one in ports],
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

    def clear(self) -> None:
        kinds = "namespaces,services,deployments,configmaps,serviceaccounts,clusterroles,clusterrolebindings"
        self.kubernetes.kubectl("--namespace", DNS.namespace, "delete", kinds, "--selector", LABEL)
        shutil.rmtree(self.kubernetes.node.inside(VOLUMES), ignore_errors=True)

    def kubectl(self, workload: Workload, *arguments: str) -> None:
        self.kubernetes.kubectl("--namespace", workload.namespace, *arguments)

    def pods(self, workload: Workload) -> list[Json]:
        pods = self.kubernetes.get(f"/api/v1/namespaces/{workload.namespace}/pods")["items"]
        own = (pod for pod in pods if pod["spec"]["containers"][0]["name"] == workload.name)
        return [pod for pod in own if "deletionTimestamp" not in pod["metadata"] and "podIP" in pod["status"]]

    def revision(self, workload: Workload) -> int:
        """Returns 0 for a StatefulSet."""
        path = f"/apis/apps/v1/namespaces/{workload.namespace}/{kind_of(workload).lower()}s/{workload.name}"
        return int(self.kubernetes.get(path)["metadata"]["annotations"].get("deployment.kubernetes.io/revision", 0))

    def processes(self, pod: Json) -> list[int]:
        """Reads the container's cgroup, which lies below the node's own."""
        container = pod["status"]["containerStatuses"][0]["containerID"].rpartition("/")[2]
        cgroups = json.loads((self.kubernetes.node.folder / "owned.json").read_text())["cgroups"]
        files = (file for one in cgroups for file in Path(one).glob(f"kubepods/*/pod*/{container}/cgroup.procs"))
        return sorted({int(process) for file in files for process in file.read_text().split()})

    def take(self, step: Step, fault: Fault) -> None:
        own = placed(fault)
        workload = own[getattr(step, "workload", fault.culprit)]
        password = self.passwords.get(workload.namespace, "")
        match step:
            case Release(_, variables):
                self.version += 1
                released = replace(workload, variables=workload.variables | variables)
                self.kubernetes.apply([self.controller(released, self.version)])
            case Break(_, how, count):
                direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
                for pod in self.pods(workload)[:count]:
                    url = f"http://{pod['status']['podIP']}:{PORT}/break/{how.replace('{password}', password)}"
                    direct.open(url, b"", timeout=20).close()
            case Signal(_, name, count):
                for process in (process for pod in self.pods(workload)[:count] for process in self.processes(pod)):
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(process, signal.Signals[name])
            case Shell(_, script):
                for pod in self.pods(workload):
                    command = ["sh", "-c", script.replace("{password}", password)]
                    self.kubectl(workload, "exec", pod["metadata"]["name"], "--", *command)
            case Kubectl(arguments):
                self.kubectl(workload, *arguments)
            case RotateSecret():
                self.passwords[workload.namespace] = secrets.token_hex(8)
                self.kubernetes.apply([self.secret(workload.namespace)])
            case Replace():
                for file in self.kubernetes.node.inside(VOLUMES / workload.namespace / workload.name).glob("*"):
                    file.unlink()
                for pod in self.pods(workload):
                    self.kubectl(workload, "delete", "pod", pod["metadata"]["name"], "--wait=false")
