//! Tells a workload's data from what its pods can lose.

use super::template::{LASTING_VOLUMES, has_store_port, image_name, is_store};
use crate::Inventory;
use crate::fields::{array_at, bool_at, str_at, string_at, u32_at};
use crate::record::{ContainerState, Pod, ReplicaSet};
use picket_core::kept_data::KeptData;
use picket_core::owner::ManagingTool;
use picket_core::workload::KNOWN_SIDECARS;
use serde_json::Value;
use std::collections::BTreeSet;

/// Parts of the names of images and commands. A database has a schema, and other stores have none.
const DATABASES: &str = "cassandra clickhouse cockroach couchdb elasticsearch influxdb mariadb mongo \
    mssql mysql neo4j opensearch percona postgis postgres scylla solr timescaledb";
const OTHER_STORES: &str =
    "activemq dragonfly keydb memcached mosquitto qdrant redis redpanda valkey";
/// The words that may follow the name of a store in the name of its server.
const SERVER_ENDINGS: [&str; 7] = ["", "d", "db", "ql", "-server", "-stack", "-stack-server"];
/// These have the port of a store, and none of its data.
const PROXIES: &str = "envoy exporter mcrouter pgbouncer pgcat pgpool proxy socat";
const DATABASE_PORTS: [u32; 12] = [
    1433, 1521, 3306, 5432, 5984, 7687, 8123, 8983, 9042, 9200, 26257, 27017,
];
const DATABASE_SCHEMES: &str = "jdbc: mariadb: mongodb: mongodb+ mysql: mysql+ mysql2: postgres: \
    postgresql: postgresql+ sqlite: sqlserver:";
/// Words in the names of the variables that lead to a database.
const DATABASE_VARIABLES: &str = "database datasource db dbhost jdbc mariadb mongo mongodb mssql \
    mysql pg pgdatabase pghost postgres postgresql sql sqlalchemy";
const MIGRATION_TOOLS: &str = "alembic dbmate flyway goose liquibase migrate migration migrations \
    prisma sqitch";

/// Words in a path, or in a volume's name, for what a program makes again.
const SCRATCH_WORDS: &str =
    "cache caches pids scratch shm sock socket sockets temp tmp tmpdir tmpfs";
/// Words in the name of a volume that is scratch space at any path.
const SCRATCH_NAMES: &str = "envoy istio linkerd scratch";
/// These count only as a whole name, because a `commit-log` is data.
const SCRATCH_FOLDERS: [&str; 3] = ["log", "logs", "run"];
/// Words for what an init container copies or renders into each new pod.
const PREPARED_WORDS: &str = "agent assets bin certs conf config etc extensions plugins secrets \
    static tls";
/// In a path, these outweigh the name of the volume.
const DATA_WORDS: &str = "data db storage uploads";

fn has_word(text: &str, words: &str) -> bool {
    text.split(|letter: char| !letter.is_ascii_alphanumeric())
        .any(|word| {
            words
                .split(' ')
                .any(|known| known.eq_ignore_ascii_case(word))
        })
}

fn is_scratch_space(volume: &str, path: &str, is_prepared: bool) -> bool {
    let says_so = |text: &str| {
        has_word(text, SCRATCH_WORDS) || text.split('/').any(|part| SCRATCH_FOLDERS.contains(&part))
    };
    let is_made_again = says_so(volume)
        || (is_prepared && (has_word(volume, PREPARED_WORDS) || has_word(path, PREPARED_WORDS)));
    says_so(path)
        || has_word(volume, SCRATCH_NAMES)
        || (is_made_again && !has_word(path, DATA_WORDS))
}

fn runs_one_of(container: &Value, programs: &str) -> bool {
    let commands = ["/command/0", "/args/0"].map(|at| str_at(container, at)?.rsplit('/').next());
    let mut names = commands
        .into_iter()
        .chain([image_name(container)])
        .flatten();
    names.any(|name| {
        let mut endings = programs.split(' ').filter_map(|own| name.strip_prefix(own));
        endings.any(|ending| SERVER_ENDINGS.contains(&ending))
    })
}

fn is_proxy(container: &Value) -> bool {
    image_name(container).is_some_and(|name| PROXIES.split(' ').any(|part| name.contains(part)))
}

/// Takes a container, or the `spec` of a Service.
pub(crate) fn has_database_port(owner: &Value) -> bool {
    has_store_port(owner)
        && array_at(owner, "/ports")
            .iter()
            .flat_map(|port| ["/containerPort", "/port", "/targetPort"].map(|at| u32_at(port, at)))
            .flatten()
            .any(|number| DATABASE_PORTS.contains(&number))
}

fn uses_database(container: &Value) -> bool {
    let is_address = |text: &str| DATABASE_SCHEMES.split(' ').any(|own| text.starts_with(own));
    let leads_there = |variable: &Value| {
        let name = str_at(variable, "/name").unwrap_or_default();
        (has_word(name, DATABASE_VARIABLES) && !has_word(name, OTHER_STORES))
            || has_word(name, MIGRATION_TOOLS)
            || str_at(variable, "/value").is_some_and(is_address)
    };
    let imports = array_at(container, "/envFrom").iter();
    let mut imports = imports
        .flat_map(|source| ["/secretRef/name", "/configMapRef/name"].map(|at| str_at(source, at)))
        .flatten();
    let line = ["/command", "/args"].map(|at| array_at(container, at));
    let line = line.into_iter().flatten().filter_map(Value::as_str);
    let mut texts = line
        .chain(str_at(container, "/name"))
        .chain(image_name(container));
    array_at(container, "/env").iter().any(leads_there)
        || imports.any(|name| has_word(name, DATABASE_VARIABLES))
        || texts
            .any(|text| has_word(text, MIGRATION_TOOLS) || text.split([' ', '=']).any(is_address))
}

/// Returns true if Helm installed the object, or Argo CD or Flux rendered it from a chart. The
/// chart's labels alone prove nothing, because a StatefulSet copies them to its claims.
pub(crate) fn is_declared_by_chart(object: &Value) -> bool {
    let metadata = &object["metadata"];
    let labels = &metadata["labels"];
    let has_chart_label =
        labels["helm.sh/chart"].is_string() || labels["app.kubernetes.io/managed-by"] == "Helm";
    metadata["annotations"]["meta.helm.sh/release-name"].is_string()
        || (has_chart_label && ManagingTool::detect_gitops_controller(object).is_some())
}

/// What a pod template says about its data.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct TemplateData {
    pub kept: KeptData,
    pub is_database: bool,
    /// True if all of its containers only pass requests on.
    pub is_proxy: bool,
}

impl TemplateData {
    pub fn read(workload: &Value) -> Self {
        let spec = &workload["spec"]["template"]["spec"];
        let (regular, init) = (
            array_at(spec, "/containers"),
            array_at(spec, "/initContainers"),
        );
        let (sidecars, first): (Vec<_>, Vec<_>) = init
            .iter()
            .partition(|own| own["restartPolicy"] == "Always");
        let is_application = |container: &&Value| {
            matches!(regular, [only] if only == *container)
                || !str_at(container, "/name").is_some_and(|name| KNOWN_SIDECARS.contains(&name))
        };
        let running = Vec::from_iter(regular.iter().chain(sidecars).filter(is_application));
        let volume_of = |mount: &Value| {
            let mut volumes = array_at(spec, "/volumes").iter();
            volumes
                .find(|volume| volume["name"] == mount["name"])
                .unwrap_or(&Value::Null)
        };
        let lasts = |mount: &Value| {
            let mut claims = array_at(workload, "/spec/volumeClaimTemplates").iter();
            let mut sources = LASTING_VOLUMES.iter().map(|kind| &volume_of(mount)[kind]);
            claims.any(|claim| claim["metadata"]["name"] == mount["name"])
                || sources.any(|source| source.is_object() && !bool_at(source, "/readOnly"))
        };
        let mut kept = KeptData::default();
        for container in &running {
            let has_disk = written_mounts(container).any(lasts);
            let is_server = is_store(container)
                || runs_one_of(container, DATABASES)
                || runs_one_of(container, OTHER_STORES);
            kept.is_volatile_store |= is_server && !has_disk && !is_proxy(container);
            kept.may_migrate |= has_disk;
            for mount in written_mounts(container) {
                let (volume, name) = (volume_of(mount), string_at(mount, "/name"));
                let path = str_at(mount, "/mountPath").unwrap_or(&name);
                let mut filled = first.iter().flat_map(|own| written_mounts(own));
                let is_prepared = filled.any(|own| own["name"] == mount["name"]);
                let is_deleted = volume["emptyDir"].is_object() || volume["ephemeral"].is_object();
                if is_deleted && !is_scratch_space(&name, path, is_prepared) {
                    kept.volumes.insert(path.to_owned());
                }
            }
        }
        // Until the claims themselves are read, each may belong to the workload's chart.
        if is_declared_by_chart(workload) {
            let volumes = array_at(spec, "/volumes").iter();
            let claims = volumes.filter_map(|own| str_at(own, "/persistentVolumeClaim/claimName"));
            kept.chart_claims = claims.map(ToOwned::to_owned).collect();
        }
        let only_proxies = !regular.is_empty() && regular.iter().all(is_proxy);
        let serves_database =
            |container: &Value| has_database_port(container) || runs_one_of(container, DATABASES);
        let mut all = regular.iter().chain(init);
        kept.may_migrate |=
            !only_proxies && all.any(|own| serves_database(own) || uses_database(own));
        // A proxy beside an application serves only that application.
        let mut servers = regular.iter().filter(|own| only_proxies || !is_proxy(own));
        Self {
            kept,
            is_database: servers.any(serves_database),
            is_proxy: only_proxies,
        }
    }
}

fn written_mounts(container: &Value) -> impl Iterator<Item = &Value> {
    ["/volumeMounts", "/volumeDevices"]
        .into_iter()
        .flat_map(|at| array_at(container, at))
        .filter(|mount| !bool_at(mount, "/readOnly"))
}

/// Returns what a workload's own object says about its data. Its wiring adds what other objects say.
#[must_use]
pub fn data_in_template(workload: &Value) -> KeptData {
    TemplateData::read(workload).kept
}

fn has_started(pod: &Pod) -> bool {
    pod.containers.iter().any(|container| {
        container.restarts > 0
            || container.last.is_some()
            || !matches!(
                container.state,
                ContainerState::Waiting { .. } | ContainerState::Unknown
            )
    })
}

impl Inventory {
    /// Adds what a workload's pods, claims and ReplicaSets say about its data.
    pub(super) fn add_current_data(
        &self,
        data: &mut KeptData,
        namespace: &str,
        pods: &[&Pod],
        sets: &[(&str, &ReplicaSet)],
    ) {
        for name in pods.iter().flat_map(|pod| &pod.claims) {
            match self.claims.get(&(namespace.to_owned(), name.clone())) {
                Some(claim) if claim.is_declared_by_chart => data.chart_claims.insert(name.clone()),
                Some(_) => data.chart_claims.remove(name),
                None => false,
            };
        }
        let mut sets = sets.to_vec();
        sets.sort_by_key(|(_, set)| set.revision);
        let [.., (previous_name, previous), (_, current)] = sets[..] else {
            return;
        };
        let number = |set: &ReplicaSet| i64::try_from(set.revision).ok();
        let same = sets.iter().filter(|(_, set)| set.images == current.images);
        data.same_image_revisions = same.filter_map(|(_, set)| number(set)).collect();
        let started = pods.iter().filter(|pod| has_started(pod));
        let owners =
            BTreeSet::from_iter(started.map(|pod| Some(pod.owner.as_ref()?.name.as_str())));
        data.running_revision =
            number(previous).filter(|_| owners == BTreeSet::from([Some(previous_name)]));
    }
}
