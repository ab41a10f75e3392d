//! Tests the commands with which two teams tune their pages. `tests/real_cluster/tuning.py` takes the
//! same path with real pods and pages.

use crate::json::items;
use crate::mesh_run::CLUSTER;
use crate::signed_in_run::{SignedInRun, signed_in_config};
use picket_core::anomaly::Symptom;
use picket_core::pages::{Sign, Stake, Trouble};
use picket_core::severity::Severity;
use picket_test_kit::{Run as _, assert_has, eventually_blocking};
use serde_json::{from_value, json};

async fn publish_paged_incident(run: &SignedInRun, id: &str, workload: &str) {
    let now = run.wiring.clock.now();
    let (opened_at, service) = (now.plus_ms(-420_000), format!("{CLUSTER}/{workload}"));
    let incident = json!({
        "id": id, "agent": "sre", "fingerprint": "", "service": service, "services": [service],
        "severity": Severity::Three, "opened_at": opened_at, "onset": opened_at, "updated_at": now,
        "status": "resolved", "anomalies": [], "subgraph": [],
    });
    let signs = [Sign::from(Symptom::OomKilled)].into();
    let trouble = Trouble {
        is_due: true,
        has_paged: true,
        ..Trouble::new(Stake::Fault, signs, opened_at)
    };
    let record = json!({ "incident": incident, "trouble": trouble });
    run.publish(&from_value(record).unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn team_tunes_only_its_own_pages_and_its_report_counts_that() {
    let run = SignedInRun::start(signed_in_config()).await;
    run.picket("pki issue pki human:shop human:pay").succeeds();
    let as_team = |team: &str, line: &str| {
        let mut command = run.picket(line);
        command.env("PICKET_AS", team);
        command
    };
    let shop = |line: &str| as_team("shop", line);
    let pay = |line: &str| as_team("pay", line);
    for (team, workload) in [("shop", "basket"), ("pay", "invoices")] {
        let grant = format!("role grant operator human:{team} --namespaces={team}");
        run.picket(&grant).eventually_succeeds();
        publish_paged_incident(&run, &format!("inc-{team}"), &format!("{team}/{workload}")).await;
    }
    let proposal = "Wait 10m before paging for crashes of east/shop/basket";
    let unconfirmed = shop("incident not-needed inc-shop").fails("");
    assert_has(&unconfirmed.stdout, &[proposal]);
    shop("incident not-needed inc-pay --yes").fails("refused");
    shop("incident page-settings").prints("no workload");

    let saved = shop("incident not-needed inc-shop --why=known --yes --json").json();
    assert_eq!(saved["proposal"]["incidents"][0]["would_page"], false);
    let take_back = format!("incident take-back {}", saved["setting"]);
    shop("incident page-settings").prints(proposal);
    pay("incident page-settings").prints("no workload");
    pay(&take_back).fails("refused");
    let unconfirmed = shop("incident page-me inc-shop").fails("");
    assert_has(&unconfirmed.stdout, &["Take back the setting"]);
    shop("role activity --json").prints("page_not_needed");

    let not_needed = |team: &str| {
        let report = as_team(team, "report --since=1h --json").json();
        let mut figures = items(&report["figures"]).iter();
        let row = figures.find(|row| row["section"] == "pages" && row["name"] == "not_needed");
        row.unwrap()["value"].as_f64()
    };
    eventually_blocking("the report counts it", || not_needed("shop") == Some(1.0));
    assert_eq!(not_needed("pay"), Some(0.0));
    shop(&take_back).prints("taken back");
    shop("incident page-settings").prints("no workload");
}
