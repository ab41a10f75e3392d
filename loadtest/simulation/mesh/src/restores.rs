//! A small run of its own for restores. People break two workloads, ask for their last good state,
//! approve, undo and set STOP. The production observer, previewer, actuator and executor do the rest.
//! It has no agents and no telemetry, which take most of the time of the other runs.

mod checks;
pub(crate) mod people;
mod reader;

use crate::change_feed::ChangeFeed;
use crate::coordinator::{CallerRole, SimCoordinator};
use crate::executor::ClusterExecutor;
use crate::roles::{RoleContext, supervise};
use crate::site::SimClusterEnvironment;
use crate::transport::{ApiAccessLevel, SimTransport};
use picket_assembly::ClusterSource;
use picket_coordinator_simulation::client::Client;
use picket_coordinator_simulation::history::History;
use picket_coordinator_simulation::{FindingKind, Workload, World, executor};
use picket_core::ids::Principal;
use picket_core::ports::Bus as _;
use picket_core::proposal::Work;
use picket_gitops::{GitOpsExecutor, Previewer, RoutingExecutor};
use picket_kubernetes::{ApiObjects, ObjectExecutor};
use picket_sealing::ActuatorKey;
use reader::BlockingReader;
use std::sync::{Arc, OnceLock};

pub const NAMESPACE: &str = "shop";
pub const WORKLOADS: &[&str] = &["catalog", "cart"];
/// A plan of three steps that begins when the faults end has finished by then.
const FINISH_AFTER_HEALING_MS: u64 = 40_000;
const STEP_INTERVAL_MS: u64 = 1_000;

pub fn actuator_key() -> ActuatorKey {
    ActuatorKey::new([9; 32])
}

#[derive(Default)]
pub struct RestoreWorkload {
    site: OnceLock<Arc<SimClusterEnvironment>>,
}

impl Workload for RestoreWorkload {
    fn start(&self, world: &Arc<World>, seed: u64) {
        // A second actuator keeps taking over, so few plans would get as far as their undo.
        let machines = if seed.is_multiple_of(4) { 2 } else { 1 };
        let create = || Arc::new(SimClusterEnvironment::for_restores(seed, machines));
        let site = self.site.get_or_init(create).clone();
        let context = RoleContext {
            world: world.clone(),
            site: site.clone(),
            seed,
        };
        // The history outlasts an observer's process, as its file does.
        let (source, feed) = BlockingReader::source(&site);
        world.spawn_caller(run_cluster(world.clone(), site.clone(), feed));
        let of = context.clone();
        world.spawn_caller(supervise(world.clone(), seed ^ 1, move |incarnation| {
            let source = ClusterSource {
                objects: source.objects.clone(),
                activity: source.activity.clone(),
                ..ClusterSource::listed(source.reader.clone())
            };
            of.clone().observe(source, 1, incarnation)
        }));
        let of = context.clone();
        world.spawn_caller(supervise(world.clone(), seed ^ 2, move |incarnation| {
            run_previewer(of.clone(), incarnation)
        }));
        for machine in 0..machines {
            let (of, salt) = (context.clone(), (machine as u64 + 1) << 16);
            world.spawn_caller(supervise(world.clone(), seed ^ salt, move |incarnation| {
                of.clone().run_actuator(machine, incarnation)
            }));
        }
        let person = |name: &str, salt: u64| {
            Client::new(
                world,
                Principal::Human(name.into()),
                name,
                seed ^ (salt << 40),
            )
        };
        world.spawn_caller(people::run_owner(person("ann", 1), site));
        world.spawn_caller(people::run_operator(person("kim", 2)));
    }

    fn check(&self, history: &mut History, world: &World) {
        if let Some(site) = self.site.get() {
            let landed = world.fake_cluster().landed.clone();
            let mut found = crate::checks::check(history, &world.options, site, &landed);
            found.extend(checks::check(history, &world.options, site));
            for finding in found {
                history.add_finding(finding.kind, finding.detail);
            }
            site.remove_files();
        }
    }

    fn drain_ms(&self) -> u64 {
        FINISH_AFTER_HEALING_MS
    }
}

/// Advances the cluster, sends the observer its changes, and searches what is new on the bus.
async fn run_cluster(world: Arc<World>, site: Arc<SimClusterEnvironment>, mut feed: ChangeFeed) {
    let mut revision = 0;
    while !world.callers_must_finish() {
        site.cluster().advance(World::wall_time());
        feed.send_new_changes(&site.cluster().store);
        for message in site.bus.latest("", revision).await.unwrap_or_default() {
            revision = message.revision;
            if checks::discloses(&String::from_utf8_lossy(&message.value)) {
                let detail = format!("the topic {} has a hidden value", message.topic);
                world.history().add_finding(FindingKind::Disclosure, detail);
            }
        }
        executor::sleep_ms(STEP_INTERVAL_MS / 2).await;
    }
}

async fn run_previewer(context: RoleContext, incarnation: u64) {
    let RoleContext { world, site, seed } = &context;
    let (name, salt) = (format!("previewer-{incarnation}"), incarnation << 32);
    let client = context.client(Principal::Actuator(site.name.clone()), &name, salt);
    let coordinator = SimCoordinator::new(world, client, CallerRole::Other);
    let transport = SimTransport::new(world, site, ApiAccessLevel::Write, seed ^ salt);
    let direct = ObjectExecutor::new(ApiObjects::with_transport(transport));
    let git = GitOpsExecutor::without_repositories(Arc::new(World::wall_time));
    let routes = RoutingExecutor::new(direct.with_key(actuator_key()), git);
    let mut previewer = Previewer::new(site.name.clone(), String::new());
    while !world.callers_must_finish() {
        if let Err(error) = previewer.step(&coordinator, &routes, no_cloud, 1_000).await {
            world.trace(format_args!("{name}: {error}"));
        }
        executor::sleep_ms(STEP_INTERVAL_MS / 5).await;
    }
}

const fn no_cloud<'a>(_: &Work) -> Option<&'a ClusterExecutor> {
    None
}
