//! A script gives several workloads the same bad release.

mod restores;

use super::*;
use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState;
use picket_core::pages::ProblemPage;
use picket_core::proposal::Work;

const BROKEN: [&str; 3] = ["db1", "db2", "db3"];

/// Keeps each proposal in the ledger, where it waits for approval.
fn keeping() -> ScriptedCoordinator {
    ScriptedCoordinator::answering(|ledger, (.., command)| match command {
        Command::Propose { proposal } => {
            let action = proposal.action.clone();
            let id = format!("act-{}", ledger.entries.len()).into();
            let mut new = LedgerEntry::new(id, Work::Do { action }, *proposal);
            new.state = EntryState::AwaitingApproval;
            let entry = new.id.clone();
            ledger.put(new, None);
            let decision = Decision::AwaitingApproval;
            Ok(Answer::Decided { entry, decision })
        }
        Command::Withdraw { entry, .. } => {
            ledger.update(&entry, |held| {
                held.state = EntryState::Cancelled;
                held.violations = vec![Violation::new(LimitRule::NotNeeded, None, "withdrawn")];
            });
            Ok(Answer::Done)
        }
        Command::Refresh { entry, .. } => {
            ledger.update(&entry, |held| held.state = EntryState::Permitted);
            Ok(Answer::Done)
        }
        other => panic!("unexpected command {other:?}"),
    })
}

/// Returns a workload that crashes since `field` of its pod template was changed at this second.
fn released(name: &str, field: &str, second: i64) -> Readings {
    let mut suspect = Suspect {
        way_back: WayBack::OwnRemedy,
        workload: shop(name),
        ..edit_of("Deployment", &["spec", "template", field], false)
    };
    suspect.change.object.name = name.into();
    suspect.change.at = at(second);
    let mut readings = crashing(vec![suspect]);
    readings.pods.as_mut().unwrap().current.crashed_at = Some(at(second + 4));
    let failure = readings.failure.as_mut().unwrap();
    failure.since = at(second);
    let problem = failure.problem.as_mut().unwrap();
    problem.workload = shop(name);
    problem.since = at(second);
    readings
}

fn healthy() -> Readings {
    failing(Vec::new(), None)
}

impl Mesh {
    async fn wait_until(&mut self, second: i64) {
        while self.now < at(second) {
            self.report_cluster(Timestamp(0)).await;
            self.step().await;
        }
    }

    /// Returns the incidents that people count.
    async fn incidents(&self) -> Vec<IncidentRecord> {
        let records = topics::INCIDENT.all().read(&self.bus).await.unwrap();
        let counted = records.filter(|record| record.incident.merged_into.is_none());
        counted.collect()
    }

    async fn only_incident(&self) -> IncidentRecord {
        let mut incidents = self.incidents().await;
        assert_eq!(incidents.len(), 1, "{incidents:#?}");
        incidents.remove(0)
    }

    async fn open_pages(&self) -> Vec<ProblemPage> {
        let pages = topics::INCIDENT_PAGE.all().read(&self.bus).await.unwrap();
        pages.filter(|page| page.over_at.is_none()).collect()
    }
}

async fn mesh_after_script() -> Mesh {
    let mut mesh = Mesh::sre(&keeping());
    for name in BROKEN {
        let readings = released(name, "args", 0);
        mesh.report_workload(shop(name), &readings).await;
    }
    mesh.wait_until(90).await;
    mesh
}

fn offers(record: &IncidentRecord) -> usize {
    let others = record.details().same_change.iter();
    let offers = others.filter_map(|broken| broken.offer.as_ref());
    offers.chain(&record.entry).collect::<BTreeSet<_>>().len()
}

#[tokio::test]
async fn one_incident_has_all_offers_and_lasts_until_the_last_recovery() {
    let mut mesh = mesh_after_script().await;
    let first = mesh.only_incident().await;
    let id = &first.incident.id;
    for name in BROKEN.map(shop) {
        assert!(first.incident.services.contains(&name) && first.suspect_of(&name).is_some());
    }
    assert_eq!(offers(&first), 3);
    let proposals = mesh.proposals();
    assert!(proposals.iter().all(|proposal| proposal.incident == *id));
    let page = mesh.open_pages().await.remove(0);
    assert_eq!(page.text().matches("picket approve").count(), 3, "{page:?}");

    let repaired = first.incident.service.clone();
    mesh.report_workload(repaired.clone(), &healthy()).await;
    mesh.wait_until(330).await;
    let record = mesh.only_incident().await;
    assert_eq!((&record.incident.id, record.incident.status), (id, Open));
    let mut listed = record.details().same_change.iter();
    assert!(listed.any(|broken| broken.workload == repaired && broken.is_over));
    assert_eq!(offers(&record), 2);

    for name in BROKEN {
        mesh.report_workload(shop(name), &healthy()).await;
    }
    mesh.wait_until(600).await;
    assert_eq!(mesh.only_incident().await.incident.status, Resolved);
    assert_eq!(mesh.open_pages().await, []);
    assert_eq!((mesh.pages().len(), mesh.proposals().len()), (1, 3));
}

#[tokio::test]
async fn another_fault_has_its_own_incident_and_page() {
    for name in ["cart", "db1", "db2"] {
        let mut mesh = mesh_after_script().await;
        mesh.report_workload(shop(name), &healthy()).await;
        mesh.wait_until(330).await;
        let mut open = mesh.agents.cases().filter(|(_, case)| case.is_open());
        assert!(!open.any(|(_, case)| case.incident.service == shop(name)));
        drop(open);
        let readings = released(name, "command", 330);
        mesh.report_workload(shop(name), &readings).await;
        mesh.wait_until(430).await;
        assert_eq!(mesh.pages().len(), 2, "{name}: {:#?}", mesh.pages());
        assert!(mesh.pages()[1].contains(&format!("shop/{name}")));
        assert_eq!(mesh.incidents().await.len(), 2, "{name}");
    }
}

#[tokio::test]
async fn an_incident_from_before_the_change_swallows_no_page() {
    let mut mesh = Mesh::sre(&keeping());
    mesh.report_workload(shop("db1"), &released("db1", "command", 0))
        .await;
    mesh.wait_until(120).await;
    let mut both = released("db1", "command", 0);
    both.failure = released("db1", "args", 120).failure;
    mesh.report_workload(shop("db1"), &both).await;
    mesh.report_workload(shop("db2"), &released("db2", "args", 120))
        .await;
    mesh.wait_until(220).await;
    assert_eq!((mesh.incidents().await.len(), mesh.pages().len()), (2, 2));
}

#[tokio::test]
async fn incidents_that_have_paged_join_without_another_page() {
    let mut mesh = Mesh::sre(&keeping());
    for name in BROKEN {
        let mut unexplained = released(name, "args", 0);
        unexplained.failure = None;
        mesh.report_workload(shop(name), &unexplained).await;
    }
    mesh.wait_until(120).await;
    assert_eq!(mesh.pages().len(), 3);
    for name in BROKEN {
        let readings = released(name, "args", 0);
        mesh.report_workload(shop(name), &readings).await;
    }
    mesh.wait_until(160).await;
    assert_eq!(offers(&mesh.only_incident().await), 3);
    assert_eq!((mesh.open_pages().await.len(), mesh.pages().len()), (1, 3));
}

#[tokio::test]
async fn a_restart_repeats_nothing_and_each_approval_is_followed() {
    let mut mesh = mesh_after_script().await;
    let before = mesh.only_incident().await;
    mesh.agents.start_over("second".into(), 1);
    mesh.wait_until(250).await;
    let after = mesh.only_incident().await;
    assert_eq!(after.incident.id, before.incident.id);
    assert_eq!(offers(&after), 3);
    assert_eq!((mesh.pages().len(), mesh.proposals().len()), (1, 3));

    let offer = after.details().same_change[0].offer.clone().unwrap();
    mesh.coordinator
        .move_entry_to(offer.as_str(), EntryState::Approved);
    mesh.wait_until(260).await;
    let approved = mesh.coordinator.entry(offer.as_str());
    assert_eq!(approved.state, EntryState::Permitted);
    assert_eq!(offers(&mesh.only_incident().await), 2);
}

#[tokio::test]
async fn accepting_the_incident_ends_all_its_cases() {
    let mut mesh = mesh_after_script().await;
    let incident = mesh.only_incident().await.incident;
    mesh.accept(&incident, "they are being retired").await;
    let cluster = "east".into();
    let applied = mesh.agents.apply_acceptances(&cluster, at(91));
    applied.await.unwrap();
    assert!(mesh.agents.cases().all(|(_, case)| !case.is_open()));
}
