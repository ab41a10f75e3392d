//! The dangerous rights that role bindings give, and the workloads that hold them.

use picket_core::finding::FindingSeverity;
use picket_inventory::fields::{array_at, selects, str_at};
use picket_inventory::{ClusterObjects, Kind, Object, ProblemSubject};
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Something that an intruder can use to get further. The worst comes first.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    Administer,
    Escalate,
    Bind,
    Impersonate,
    ReadSecrets,
    CreatePods,
    ChangeWorkloads,
    Exec,
    CreateTokens,
    ProxyNodes,
    ChangeWebhooks,
    ApproveCertificates,
    CreateVolumes,
    ChangeDns,
    ForwardPorts,
    ChangeServices,
    ChangeIngresses,
    ChangeNetworkPolicies,
}

impl Right {
    /// Returns true for a right that diverts or opens traffic, but leads to no other right.
    pub fn is_about_traffic(self) -> bool {
        self >= Self::ChangeServices
    }
}

/// The requests that make up a right. Any combination of a group, a resource and a verb counts.
struct Definition {
    right: Right,
    /// What follows "may".
    text: &'static str,
    /// These three are separated by commas. The core group is the empty name.
    groups: &'static str,
    resources: &'static str,
    verbs: &'static str,
}

const fn define(
    right: Right,
    text: &'static str,
    [groups, resources, verbs]: [&'static str; 3],
) -> Definition {
    Definition {
        right,
        text,
        groups,
        resources,
        verbs,
    }
}

const RBAC: &str = "rbac.authorization.k8s.io";
const NETWORKING: &str = "networking.k8s.io,extensions";
const WRITE: &str = "create,update,patch,delete";

/// In the order of [`Right`]. `get` is enough for streams, because a WebSocket starts with it.
#[rustfmt::skip]
const DEFINITIONS: [Definition; 18] = [
    define(Right::Administer, "do anything", ["", "*", "*"]),
    define(Right::Escalate, "add any right to roles", [RBAC, "roles,clusterroles", "escalate"]),
    define(Right::Bind, "bind roles", [RBAC, "roles,clusterroles", "bind"]),
    define(Right::Impersonate, "impersonate others",
        [",authentication.k8s.io", "users,groups,serviceaccounts,uids", "impersonate"]),
    define(Right::ReadSecrets, "read all Secrets", ["", "secrets", "get,list,watch"]),
    define(Right::CreatePods, "create pods", ["", "pods", "create"]),
    define(Right::ChangeWorkloads, "create or change workloads",
        ["apps,batch", "deployments,daemonsets,statefulsets,replicasets,jobs,cronjobs", "create,update,patch"]),
    define(Right::Exec, "run commands in pods", ["", "pods/exec", "create,get"]),
    define(Right::CreateTokens, "create tokens of service accounts", ["", "serviceaccounts/token", "create"]),
    define(Right::ProxyNodes, "call kubelets", ["", "nodes/proxy", "create,get"]),
    define(Right::ChangeWebhooks, "change admission webhooks",
        ["admissionregistration.k8s.io", "validatingwebhookconfigurations,mutatingwebhookconfigurations",
         "create,update,patch,delete"]),
    define(Right::ApproveCertificates, "approve certificates",
        ["certificates.k8s.io", "certificatesigningrequests/approval", "update,patch"]),
    define(Right::CreateVolumes, "create persistent volumes", ["", "persistentvolumes", "create"]),
    define(Right::ChangeDns, "change the configuration of CoreDNS", ["", "configmaps", "update,patch"]),
    define(Right::ForwardPorts, "forward ports of pods", ["", "pods/portforward", "create,get"]),
    define(Right::ChangeServices, "change Services", ["", "services", WRITE]),
    define(Right::ChangeIngresses, "change Ingresses", [NETWORKING, "ingresses", WRITE]),
    define(Right::ChangeNetworkPolicies, "change NetworkPolicies", [NETWORKING, "networkpolicies", WRITE]),
];

impl Definition {
    fn is_in(&self, rule: &Value) -> bool {
        let has = |list: &str, wanted: &str| {
            let mut listed = texts(&rule[list]);
            listed.any(|listed| wanted.split(',').any(|wanted| covers(listed, wanted)))
        };
        let is_named = |name: &str| texts(&rule["resourceNames"]).any(|own| own == name);
        let has_names = texts(&rule["resourceNames"]).next().is_some();
        has("verbs", self.verbs)
            && has("resources", self.resources)
            && has("apiGroups", self.groups)
            && match self.right {
                Right::ChangeDns => !has_names || is_named("coredns"),
                // A request to create an object has no name that a rule could match.
                Right::Administer | Right::CreatePods | Right::CreateVolumes => !has_names,
                _ => true,
            }
    }

    /// Returns false if a binding in this namespace cannot give the right.
    fn applies_in(&self, namespace: &str) -> bool {
        match self.right {
            Right::ProxyNodes
            | Right::ChangeWebhooks
            | Right::ApproveCertificates
            | Right::CreateVolumes => false,
            Right::ChangeDns => namespace == "kube-system",
            _ => true,
        }
    }
}

/// `pods/*` matches nothing in Kubernetes, but its author wants to give every subresource.
fn covers(listed: &str, wanted: &str) -> bool {
    let parts = listed.split_once('/').zip(wanted.split_once('/'));
    listed == "*"
        || listed == wanted
        || parts
            .is_some_and(|(listed, wanted)| listed == ("*", wanted.1) || listed == (wanted.0, "*"))
}

pub fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
}

/// A right that a binding gives to its subjects.
#[derive(Clone, Debug)]
pub struct Grant<'a> {
    pub right: Right,
    /// `None` for the whole cluster.
    pub namespace: Option<&'a str>,
    /// The objects to which the right is limited; empty for all.
    pub names: Vec<&'a str>,
    pub binding: &'a Object,
    pub role: &'a str,
}

impl Grant<'_> {
    /// Most rights lead to all others, within the namespace or the cluster where they hold.
    pub fn severity(&self) -> FindingSeverity {
        let is_everywhere = self.namespace.is_none_or(|name| name == "kube-system");
        match (is_everywhere, self.right.is_about_traffic()) {
            _ if !self.names.is_empty() => FindingSeverity::Low,
            (true, false) => FindingSeverity::High,
            (false, true) => FindingSeverity::Low,
            _ => FindingSeverity::Medium,
        }
    }

    fn order(&self) -> impl Ord + use<> {
        (
            Reverse(self.severity()),
            self.right,
            self.namespace.is_some(),
        )
    }
}

impl fmt::Display for Grant<'_> {
    /// Writes what follows "may", such as `read all Secrets of payments`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (text, names) = (DEFINITIONS[self.right as usize].text, self.names.join(", "));
        let place = self.namespace.unwrap_or("the cluster");
        match self.right {
            Right::ReadSecrets if names.is_empty() => write!(f, "{text} of {place}"),
            Right::ReadSecrets => write!(f, "read the Secrets {names} of {place}"),
            _ if names.is_empty() => write!(f, "{text} in {place}"),
            _ => write!(f, "{text} in {place} (only {names})"),
        }
    }
}

/// A user, a group or a service account, by the name that the API server gives it.
pub fn principal(subject: &Value, binding: &Object) -> String {
    let name = str_at(subject, "/name").unwrap_or_default();
    if subject["kind"] == "ServiceAccount" {
        let namespace = str_at(subject, "/namespace").unwrap_or(&binding.namespace);
        format!("system:serviceaccount:{namespace}:{name}")
    } else {
        name.to_owned()
    }
}

/// All bindings that give a dangerous right.
pub struct Rights<'a> {
    /// The grants of each binding, worst first.
    pub bindings: Vec<Vec<Grant<'a>>>,
    /// Positions in `bindings`.
    by_principal: BTreeMap<String, Vec<usize>>,
}

impl<'a> Rights<'a> {
    pub fn new(objects: &'a ClusterObjects) -> Self {
        let bindings = bindings(objects).map(|binding| grants_of(objects, binding));
        let bindings: Vec<_> = bindings.filter(|grants| !grants.is_empty()).collect();
        let mut by_principal = BTreeMap::<_, Vec<_>>::new();
        for (at, grants) in bindings.iter().enumerate() {
            let binding = grants[0].binding;
            for subject in array_at(&binding.fields, "/subjects") {
                by_principal
                    .entry(principal(subject, binding))
                    .or_default()
                    .push(at);
            }
        }
        Self {
            bindings,
            by_principal,
        }
    }

    /// Returns the rights of a workload's service account, worst first, whether or not its token is
    /// mounted. Those that [`Right::Administer`] implies are left out.
    pub fn of_workload(&self, workload: &Object) -> Vec<&Grant<'a>> {
        let namespace = &workload.namespace;
        let principals = [
            principal_of(workload),
            format!("system:serviceaccounts:{namespace}"),
            "system:serviceaccounts".to_owned(),
            "system:authenticated".to_owned(),
        ];
        let found = principals
            .iter()
            .filter_map(|name| self.by_principal.get(name));
        let mut found: Vec<usize> = found.flatten().copied().collect();
        found.sort_unstable();
        found.dedup();
        let mut grants: Vec<_> = found
            .iter()
            .flat_map(|at| without_implied(&self.bindings[*at]))
            .collect();
        grants.sort_by_key(|grant| grant.order());
        grants
    }
}

/// Returns the grants of one binding that are worth naming.
pub fn without_implied<'g, 'a>(grants: &'g [Grant<'a>]) -> &'g [Grant<'a>] {
    match grants {
        [first, ..] if first.right == Right::Administer => &grants[..1],
        _ => grants,
    }
}

pub fn bindings(objects: &ClusterObjects) -> impl Iterator<Item = &Object> {
    objects
        .of_kind(Kind::ClusterRoleBinding)
        .chain(objects.of_kind(Kind::RoleBinding))
}

fn grants_of<'a>(objects: &'a ClusterObjects, binding: &'a Object) -> Vec<Grant<'a>> {
    let namespace = (binding.kind == Kind::RoleBinding).then_some(binding.namespace.as_str());
    let role = str_at(&binding.fields, "/roleRef/name").unwrap_or_default();
    let is_local = binding.fields["roleRef"]["kind"] == "Role";
    let found = role_of(objects, binding);
    let rules = found
        .map(|role| rules_of(objects, role))
        .unwrap_or_default();
    let grant = |definition: &Definition| {
        let right = definition.right;
        let matching = rules.iter().copied().filter(|rule| definition.is_in(rule));
        let names: Vec<Vec<_>> = matching
            .map(|rule| texts(&rule["resourceNames"]).collect())
            .collect();
        let is_built_in = found.is_none() && !is_local && is_in_built_in_role(role, right);
        (is_built_in || !names.is_empty()).then(|| Grant {
            right,
            namespace,
            names: if names.iter().any(Vec::is_empty) {
                Vec::new()
            } else {
                names.concat()
            },
            binding,
            role,
        })
    };
    let applies = |definition: &&Definition| namespace.is_none_or(|own| definition.applies_in(own));
    let mut grants: Vec<_> = DEFINITIONS
        .iter()
        .filter(applies)
        .filter_map(grant)
        .collect();
    grants.sort_by_key(Grant::order);
    grants
}

pub fn role_of<'a>(objects: &'a ClusterObjects, binding: &Object) -> Option<&'a Object> {
    let name = str_at(&binding.fields, "/roleRef/name")?;
    if binding.fields["roleRef"]["kind"] == "Role" {
        objects.get(Kind::Role, &binding.namespace, name)
    } else {
        objects.get(Kind::ClusterRole, "", name)
    }
}

/// Returns the name that the API server gives the account of a workload's pods.
pub fn principal_of(workload: &Object) -> String {
    format!(
        "system:serviceaccount:{}:{}",
        workload.namespace,
        service_account(workload)
    )
}

/// The service accounts that a binding gives any role, so that their pods may need the token.
pub struct BoundAccounts<'a> {
    /// Without the namespace, which a chart often writes in the binding but not in the workload.
    names: BTreeSet<&'a str>,
    is_known: bool,
}

impl<'a> BoundAccounts<'a> {
    pub fn new(objects: &'a ClusterObjects) -> Self {
        let subjects = bindings(objects).flat_map(|binding| array_at(&binding.fields, "/subjects"));
        let names = subjects.filter_map(|subject| str_at(subject, "/name"));
        let kinds = [Kind::RoleBinding, Kind::ClusterRoleBinding];
        Self {
            names: names.collect(),
            is_known: kinds
                .into_iter()
                .all(|kind| objects.why_unknown(kind).is_none()),
        }
    }

    pub fn may_include(&self, namespace: &str, account: &str) -> bool {
        let others = [
            format!("system:serviceaccount:{namespace}:{account}"),
            format!("system:serviceaccounts:{namespace}"),
        ];
        !self.is_known
            || self.names.contains(account)
            || others.iter().any(|name| self.names.contains(name.as_str()))
    }
}

/// Returns a role's rules with those that it aggregates, which manifests do not show in place.
fn rules_of<'a>(objects: &'a ClusterObjects, role: &'a Object) -> Vec<&'a Value> {
    let (mut roles, mut next) = (vec![role], 0);
    while let Some(role) = roles.get(next).copied() {
        for selector in array_at(&role.fields, "/aggregationRule/clusterRoleSelectors") {
            for other in objects.of_kind(Kind::ClusterRole) {
                let is_new = || roles.iter().all(|known| known.name != other.name);
                if selects(selector, &other.fields["metadata"]["labels"]) && is_new() {
                    roles.push(other);
                }
            }
        }
        next += 1;
    }
    roles
        .into_iter()
        .flat_map(|role| array_at(&role.fields, "/rules"))
        .collect()
}

/// The ClusterRoles of every cluster whose rights Picket knows.
const KNOWN_ROLES: [&str; 10] = [
    "cluster-admin",
    "admin",
    "edit",
    "view",
    "system:auth-delegator",
    "system:basic-user",
    "system:discovery",
    "system:monitoring",
    "system:public-info-viewer",
    "system:service-account-issuer-discovery",
];

/// Returns the bindings whose rights these manifests do not show, each with the reason.
#[must_use]
pub fn unchecked_bindings(objects: &ClusterObjects) -> Vec<(ProblemSubject, String)> {
    let is_present = |selector: &Value| {
        let mut roles = objects.of_kind(Kind::ClusterRole);
        roles.any(|role| selects(selector, &role.fields["metadata"]["labels"]))
    };
    let explain = |binding: &Object| {
        let text = |field| str_at(&binding.fields["roleRef"], field).unwrap_or_default();
        let (kind, name) = (text("/kind"), text("/name"));
        let is_known = if kind == "Role" {
            name == "extension-apiserver-authentication-reader"
        } else {
            KNOWN_ROLES.contains(&name)
        };
        let gap = match role_of(objects, binding) {
            None if is_known => return None,
            None => "is",
            Some(role) => match array_at(&role.fields, "/aggregationRule/clusterRoleSelectors") {
                selectors if selectors.is_empty() || selectors.iter().any(is_present) => {
                    return None;
                }
                _ => "aggregates roles that are",
            },
        };
        let why = format!(
            "{} gives unknown rights, because {kind} {name} {gap} not in the input; add the \
             missing manifest, or scan the cluster",
            binding.subject()
        );
        Some((binding.subject(), why))
    };
    bindings(objects)
        .filter(|binding| !array_at(&binding.fields, "/subjects").is_empty())
        .filter_map(explain)
        .collect()
}

/// Manifests refer to the roles that every cluster has, but do not contain them.
fn is_in_built_in_role(role: &str, right: Right) -> bool {
    use Right::{
        ChangeDns, ChangeWorkloads, CreatePods, CreateTokens, Exec, ForwardPorts, Impersonate,
        ReadSecrets,
    };
    match role {
        "cluster-admin" => true,
        "admin" | "edit" => {
            matches!(
                right,
                Impersonate
                    | ReadSecrets
                    | CreatePods
                    | ChangeWorkloads
                    | Exec
                    | CreateTokens
                    | ChangeDns
                    | ForwardPorts
            ) || right.is_about_traffic()
        }
        _ => false,
    }
}

pub fn service_account(workload: &Object) -> &str {
    let name = |field| str_at(workload.pod_spec(), field);
    name("/serviceAccountName")
        .or_else(|| name("/serviceAccount"))
        .unwrap_or("default")
}

/// Returns true if Kubernetes mounts the token unasked. The pod's setting beats the account's.
pub fn is_token_automounted(objects: &ClusterObjects, workload: &Object) -> bool {
    let account = objects.get(
        Kind::ServiceAccount,
        &workload.namespace,
        service_account(workload),
    );
    let setting = |of: &Value| of["automountServiceAccountToken"].as_bool();
    setting(workload.pod_spec())
        .or_else(|| setting(&account?.fields))
        .unwrap_or(true)
}

/// Returns true if the workload's pods have a token for the API server.
pub fn has_token(objects: &ClusterObjects, workload: &Object) -> bool {
    let volumes = array_at(workload.pod_spec(), "/volumes").iter();
    let sources = volumes.flat_map(|volume| array_at(volume, "/projected/sources"));
    let mut tokens = sources.filter_map(|source| source.get("serviceAccountToken"));
    // A token with an audience is for another service, such as a cloud's.
    is_token_automounted(objects, workload)
        || tokens.any(|token| str_at(token, "/audience").is_none())
}
