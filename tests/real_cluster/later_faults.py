"""Ten more faults, written after Picket's code was finished and without knowledge of it."""

import workloads
from edits import BUDGET, CONTAINER, INGRESS, POD, Create, Delete, Edit, new, pods_of, workload
from faults import (
    COST_LABEL,
    DNS,
    EVICTION,
    INGRESS_NOTE,
    NO_SURGE,
    OTHER_POLICY,
    OTHER_ROLE,
    READS_CLUSTER,
    ROOMY_QUOTA,
    SECOND_PORT,
    SERVICE_NOTE,
    SHORT_HISTORY,
    TEAM_LABEL,
    UNREAD_KEY,
    Fault,
    Way,
    absent_webhook,
    api_service,
    api_template,
)

POLICY_LABEL = "example.com~1policy"
DNS_AND_TELEMETRY = {"policyTypes": ["Egress"], "egress": [DNS, {"ports": [{"port": 4318}]}]}


def unready_job(name: str) -> Create:
    """Its pod has the label of `api`, but listens on no port and so is never ready."""
    template = workload(name, workloads.shell("sleep 86400 & wait"), app="api").object["spec"]["template"]
    template["spec"]["restartPolicy"] = "Never"
    return Create(new("Job", name, spec={"template": template}).object | {"apiVersion": "batch/v1"})


FAULTS = (
    # A label brings the namespace under an old webhook that has no backend.
    Fault(
        "webhook-opt-in",
        Edit("Namespace", "", {f"/metadata/labels/{POLICY_LABEL}": "enforced"}),
        Way.PERSON,
        (COST_LABEL, SERVICE_NOTE),
        (
            absent_webhook("Mutating", "webhook-opt-in", "Fail"),
            Edit(
                "MutatingWebhookConfiguration",
                "webhook-opt-in",
                {f"/webhooks/0/namespaceSelector/matchLabels/{POLICY_LABEL}": "enforced"},
            ),
        ),
        EVICTION,
    ),
    # The quota has plenty of room, but it refuses any pod that states no CPU limit.
    Fault(
        "quota-demands-limit",
        new("ResourceQuota", "processors", spec={"hard": {"limits.cpu": "64"}}),
        Way.PERSON,
        (ROOMY_QUOTA, TEAM_LABEL),
        (api_template(f"{CONTAINER}/resources/limits", {"memory": "150Mi"}),),
        EVICTION,
    ),
    # No pod is admitted without its account. The issue promises no way back for this kind.
    Fault(
        "deleted-account",
        Delete("ServiceAccount", "api"),
        Way.NONE,
        (OTHER_ROLE, UNREAD_KEY),
        (new("ServiceAccount", "api"), api_template(f"{POD}/serviceAccountName", "api")),
        EVICTION,
    ),
    # No template names the new key, but `envFrom` makes it a variable, and its file does not exist.
    Fault(
        "imported-key",
        Edit("ConfigMap", "environment", {"/data/FLAG_FILE": "/flags/new-checkout"}),
        Way.REVERT,
        (UNREAD_KEY, SECOND_PORT),
        (
            new("ConfigMap", "environment", data={"REGION": "north"}),
            api_template(f"{CONTAINER}/envFrom", [{"configMapRef": {"name": "environment"}}]),
        ),
        EVICTION,
    ),
    # Half of the calls now go to a pod that readiness had kept out.
    Fault(
        "unready-addresses",
        api_service("/spec/publishNotReadyAddresses", True),
        Way.REVERT,
        (SERVICE_NOTE, SHORT_HISTORY),
        (unready_job("export"),),
    ),
    # The Service still works, but the Ingress asks for its port by the old name.
    Fault(
        "renamed-port",
        Edit("Service", "front", {"/spec/ports/0/name": "web"}),
        Way.REVERT,
        (INGRESS_NOTE, SECOND_PORT),
        (INGRESS, Edit("Ingress", "shop", {"/spec/rules/0/http/paths/0/backend/service/port": {"name": "http"}})),
    ),
    # The binding goes to another account, so that it no longer mentions the workload that it broke.
    Fault(
        "binding-subject",
        Edit("RoleBinding", "api", {"/subjects/0/name": "checkout"}),
        Way.PERSON,
        (OTHER_ROLE, COST_LABEL),
        READS_CLUSTER,
    ),
    # The policy forgets that `api` calls the cluster's API server, which is not a pod.
    Fault(
        "blocked-api-server",
        new("NetworkPolicy", "api-out", spec=pods_of("api") | DNS_AND_TELEMETRY),
        Way.PERSON,
        (OTHER_POLICY, BUDGET),
        READS_CLUSTER,
    ),
    # The rollout succeeds, but the new pod has no token for its calls.
    Fault(
        "unmounted-token",
        api_template(f"{POD}/automountServiceAccountToken", False),
        Way.ROLLBACK,
        (OTHER_ROLE, SERVICE_NOTE),
        READS_CLUSTER,
    ),
    # The program runs out of memory while it starts.
    Fault(
        "memory-limit",
        api_template(
            f"{CONTAINER}/resources", {"limits": {"cpu": "500m", "memory": "16Mi"}, "requests": {"cpu": "10m"}}
        ),
        Way.ROLLBACK,
        (ROOMY_QUOTA, UNREAD_KEY),
        (NO_SURGE,),
    ),
)
