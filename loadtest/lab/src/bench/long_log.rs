//! Grows the coordinator's Raft log by posting large `ClusterFacts`. Small commands would not work,
//! because a snapshot soon replaces them.

use anyhow::{Context as _, bail, ensure};
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::{Answer, Command};
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::ports::Coordinator as _;

/// Number of services in each `ClusterFacts` command. Its JSON has about 250 kB, well below a
/// node's size limit.
const SERVICES_PER_FACTS_COMMAND: usize = 1_000;

/// Posts `ClusterFacts` commands until they add up to `megabytes`. Returns how many were posted.
///
/// # Errors
/// Returns an error if the coordinator refuses a command.
pub async fn fill_log(
    observer: &CoordinatorClient,
    cluster: &ClusterName,
    megabytes: u64,
) -> anyhow::Result<u64> {
    let registered = observer
        .submit_once(Command::Register)
        .await
        .context("the observer could not register")?;
    let Answer::Epoch {
        epoch: observer_epoch,
    } = registered
    else {
        bail!("the observer was not registered: {registered:?}")
    };
    let echo = observer.status().await?.now;
    let mut facts = ClusterFacts {
        cluster: cluster.clone(),
        observer_epoch,
        echo,
        services: generate_service_facts(cluster),
        ..ClusterFacts::default()
    };
    let bytes = serde_json::to_vec(&facts)?.len() as u64;
    let posts = (megabytes << 20).div_ceil(bytes);
    for seq in 1..=posts {
        facts.seq = seq;
        let answer = observer
            .submit_once(Command::PostFacts {
                facts: Box::new(facts.clone()),
            })
            .await?;
        ensure!(
            answer == Answer::Done,
            "reading {seq} was rejected: {answer:?}"
        );
    }
    Ok(posts)
}

fn generate_service_facts(
    cluster: &ClusterName,
) -> std::collections::BTreeMap<ServiceId, ServiceFacts> {
    let one = |n: usize| ServiceFacts {
        ready: 4,
        total: 4,
        desired: 4,
        tier: 2,
        namespaces_touched: vec![format!("namespace-{}", n % 50)],
        dependants: (1..=3)
            .map(|d| ServiceId::new(cluster.clone(), "shop", &format!("service-{}", n + d)))
            .collect(),
        ..ServiceFacts::default()
    };
    (0..SERVICES_PER_FACTS_COMMAND)
        .map(|n| {
            (
                ServiceId::new(cluster.clone(), "shop", &format!("service-{n}")),
                one(n),
            )
        })
        .collect()
}
