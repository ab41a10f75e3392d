//! The simulated callers of the coordinator. They share no code with what is tested, except
//! for the protocol's types.

mod actuator;
mod agent;
pub mod fleet;
pub mod leaseholder;
mod models;
mod observer;
pub mod operator;
mod plans;
pub mod playbooks;
mod users;

use crate::client::Client;
use crate::world::World;
use picket_core::access::{User, UserKind};
use picket_core::ids::{AgentKind, Principal};
use std::sync::Arc;

pub fn start(world: &Arc<World>, seed: u64) {
    let mut number = 0;
    let mut client = |principal: Principal, name: &str| {
        number += 1;
        Client::new(world, principal, name, seed ^ (number << 40))
    };
    // With all rivals, few plans would get as far as their undo.
    let has_plans = world.options.has_plans;
    let instances = if has_plans && !seed.is_multiple_of(4) {
        1
    } else {
        2
    };
    for n in 1..=instances {
        let name = format!("holder{n}");
        world.spawn_caller(leaseholder::run(client(
            Principal::Human(name.clone()),
            &name,
        )));
    }
    // A quarantine's hold would only add approvals, which plans need anyway.
    let takes_part = |kind: &AgentKind| !has_plans || *kind != AgentKind::SecOps;
    for kind in AgentKind::ALL.into_iter().filter(takes_part) {
        world.spawn_caller(agent::run(
            client(Principal::Agent(kind), kind.as_str()),
            kind,
        ));
    }
    // Start two instances of each role. The second one replaces the first, which keeps working
    // until it notices.
    for n in 1..=instances {
        world.spawn_caller(observer::run(client(
            Principal::Observer(fleet::cluster_name()),
            &format!("observer{n}"),
        )));
        world.spawn_caller(actuator::run(client(
            Principal::Actuator(fleet::cluster_name()),
            &format!("actuator{n}"),
        )));
    }
    world.spawn_caller(operator::run(client(Principal::Human("kim".into()), "kim")));
    world.spawn_caller(actuator::run_foreign_writer(client(
        Principal::Human("other".into()),
        "other",
    )));
    if world.options.settings.allow_suggestions {
        world.spawn_caller(models::run_model(client(models::principal(), "model")));
        world.spawn_caller(models::run_admin(client(
            Principal::Human("max".into()),
            "max",
        )));
    }
    if world.options.has_plans {
        let person = |name: &str| Principal::Human(name.into());
        world.spawn_caller(plans::run_requester(client(person("ann"), "ann")));
        world.spawn_caller(plans::run_editor(client(person("eve"), "eve")));
    }
    // Some faults of Raft show in only a few seeds, which more callers would change.
    let mut sections = world.options.settings.agents.values();
    if seed.is_multiple_of(10) || sections.any(|own| !own.playbooks.is_empty()) {
        world.spawn_caller(users::run_admin(client(
            Principal::Human("ada".into()),
            "ada",
        )));
        let user = User::new(UserKind::Person, users::USER_NAME);
        world.spawn_caller(users::run_approver(client(user.into(), users::USER_NAME)));
    }
}
