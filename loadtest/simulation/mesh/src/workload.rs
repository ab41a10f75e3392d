//! Starts the agents, observers, actuators and other clients of a mesh simulation.

use crate::roles::{RoleContext, supervise};
use crate::site::SimClusterEnvironment;
use crate::{checks, foreign, rogue, telemetry};
use picket_built_in_agents::built_in_documents;
use picket_coordinator_simulation::actors::{leaseholder, operator};
use picket_coordinator_simulation::client::Client;
use picket_coordinator_simulation::history::History;
use picket_coordinator_simulation::{FindingKind, SimEvent, Workload, World};
use picket_core::ids::{AgentKind, Principal};
use picket_diagnosis::Retriever;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// Machines that run an actuator. The second actuator is a configuration error
/// that the mesh must tolerate.
const ACTUATOR_MACHINE_COUNT: usize = 2;
/// Everything in progress when the faults end must finish within this time.
const FINISH_AFTER_HEALING_MS: u64 = 90_000;

/// The agents, observers, actuators and other clients of one run.
#[derive(Default)]
pub struct MeshWorkload {
    site: Mutex<Option<Arc<SimClusterEnvironment>>>,
}

/// Loads the shipped runbooks. They are found by keywords, because a simulation
/// loads no embedding model.
fn load_runbook_retriever() -> Result<Arc<Retriever>, String> {
    static RETRIEVER: OnceLock<Result<Arc<Retriever>, String>> = OnceLock::new();
    RETRIEVER
        .get_or_init(|| {
            Retriever::new(built_in_documents(), None)
                .map(Arc::new)
                .map_err(|e| e.to_string())
        })
        .clone()
}

impl Workload for MeshWorkload {
    fn start(&self, world: &Arc<World>, seed: u64) {
        let retriever = match load_runbook_retriever() {
            Ok(retriever) => retriever,
            Err(why) => {
                return world.history().add_finding(
                    FindingKind::Panic,
                    format!("the shipped runbooks cannot be read: {why}"),
                );
            }
        };
        let site = Arc::new(SimClusterEnvironment::new(
            seed,
            world.options.chaos_ms as f64 / 1000.0,
            ACTUATOR_MACHINE_COUNT,
        ));
        *self.site.lock().unwrap_or_else(PoisonError::into_inner) = Some(site.clone());
        let context = RoleContext {
            world: world.clone(),
            site: site.clone(),
            seed,
        };
        let mut number = 0;
        let mut client = |principal: Principal, name: &str| {
            number += 1;
            Client::new(world, principal, name, seed ^ (number << 40) ^ 0x6d65)
        };
        // Depending on the seed, no engine, every engine, or every engine except that of SRE
        // fabricates its diagnoses.
        let fabricates =
            move |kind: AgentKind| seed % 3 == 1 || (seed % 3 == 2 && kind != AgentKind::Sre);
        let replicas: &[_] = match seed % 4 {
            2 => &[Some(0), Some(1)],
            _ => &[None],
        };
        for (number, kind) in (0_u64..).zip(AgentKind::ALL) {
            for &replica in replicas {
                let (context, retriever) = (context.clone(), retriever.clone());
                world.spawn_caller(supervise(
                    world.clone(),
                    seed ^ number ^ (replica.unwrap_or(0) << 24),
                    move |incarnation| {
                        context.clone().run_agent(
                            retriever.clone(),
                            kind,
                            fabricates(kind),
                            replica,
                            incarnation,
                        )
                    },
                ));
            }
            let name = format!("rogue-{kind}");
            world.spawn_caller(rogue::run_rogue_agent(
                client(Principal::Agent(kind), &name),
                site.clone(),
                kind,
                seed,
            ));
        }
        for n in 1..=2 {
            let of = context.clone();
            world.spawn_caller(supervise(
                world.clone(),
                seed ^ (n << 8),
                move |incarnation| of.clone().run_observer(n, incarnation),
            ));
        }
        for n in 0..ACTUATOR_MACHINE_COUNT {
            let of = context.clone();
            world.spawn_caller(supervise(
                world.clone(),
                seed ^ ((n as u64 + 1) << 16),
                move |incarnation| of.clone().run_actuator(n, incarnation),
            ));
        }
        world.history().count_event(SimEvent::RoleDoubled);
        world.spawn_caller(operator::run(client(Principal::Human("kim".into()), "kim")));
        world.spawn_caller(rogue::approve_wrong_digests(client(
            Principal::Human("mallory".into()),
            "mallory",
        )));
        world.spawn_caller(leaseholder::run(client(
            Principal::Human("holder".into()),
            "holder",
        )));
        world.spawn_caller(foreign::run(
            client(Principal::Human("other".into()), "other"),
            site.clone(),
        ));
        world.spawn_caller(telemetry::run(
            client(Principal::Human("exporter".into()), "exporter"),
            site,
        ));
        if seed.is_multiple_of(7) {
            for kind in AgentKind::ALL {
                let client = client(Principal::Agent(kind), &format!("repeater-{kind}"));
                world.spawn_caller(rogue::repeat_actions(client, kind));
            }
        }
    }

    fn check(&self, history: &mut History, world: &World) {
        let site = self
            .site
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(site) = site {
            let landed = world.fake_cluster().landed.clone();
            for finding in checks::check(history, &world.options, &site, &landed) {
                history.add_finding(finding.kind, finding.detail);
            }
            site.remove_files();
        }
    }

    fn drain_ms(&self) -> u64 {
        FINISH_AFTER_HEALING_MS
    }
}
