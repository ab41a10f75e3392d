//! Tests the commands with which two teams tune their pages. `tests/real_cluster/tuning.py` takes the
//! same path with real pods and pages.

use crate::run::run_successfully;
use crate::signed_in_run::{CLUSTER, HUB, SignedInRun, signed_in_config};
use picket_core::access::Role;
use picket_core::anomaly::Symptom;
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::{Sign, Stake, Trouble};
use picket_core::severity::Severity;
use picket_core::topics;
use serde_json::{Value, from_str, from_value, json};

async fn publish_paged_incident(run: &SignedInRun, id: &str, workload: &str) {
    let now = run.wiring.clock.now();
    let (opened_at, service) = (now.plus_ms(-420_000), format!("{CLUSTER}/{workload}"));
    let incident = json!({
        "id": id, "agent": "sre", "fingerprint": "", "service": service, "services": [service],
        "severity": Severity::Three, "opened_at": opened_at, "onset": opened_at, "updated_at": now,
        "status": "resolved", "anomalies": [], "subgraph": [],
    });
    let trouble = Trouble {
        is_due: true,
        has_paged: true,
        ..Trouble::new(
            Stake::Fault,
            [Sign::from(Symptom::OomKilled)].into(),
            opened_at,
        )
    };
    let record: IncidentRecord =
        from_value(json!({ "incident": incident, "trouble": trouble })).unwrap();
    let topic = topics::INCIDENT.at(&record.incident.id);
    topic.put(&run.bus, &record).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn team_tunes_only_its_own_pages_and_its_report_counts_that() {
    let run = SignedInRun::start(signed_in_config()).await;
    let pki = run.path(HUB).join("pki");
    let issue = [
        "pki",
        "issue",
        pki.to_str().unwrap(),
        "human:shop",
        "human:pay",
    ];
    run_successfully(&mut run.command(HUB, &issue));
    // This waits for the rule level.
    run.grant("user:kim", Role::Viewer).await;
    let picket = |name: &str, line: &str, succeeds: bool, printed: &str| {
        let mut command = run.command(HUB, &Vec::from_iter(line.split(' ')));
        let out = command.env("PICKET_AS", name).output().unwrap();
        let [stdout, stderr] =
            [out.stdout, out.stderr].map(|text| String::from_utf8(text).unwrap());
        let is_printed = stdout.contains(printed) || stderr.contains(printed);
        assert!(
            out.status.success() == succeeds && is_printed,
            "{name}: {line}: {stdout}{stderr}"
        );
        stdout
    };
    for (team, workload) in [("shop", "basket"), ("pay", "invoices")] {
        let grant = format!("role grant operator human:{team} --namespaces={team}");
        picket("operator", &grant, true, "");
        publish_paged_incident(&run, &format!("inc-{team}"), &format!("{team}/{workload}")).await;
    }
    let proposal = "Wait 10m before paging for crashes of east/shop/basket";
    picket("shop", "incident not-needed inc-shop", false, proposal);
    picket(
        "shop",
        "incident not-needed inc-pay --yes",
        false,
        "refused",
    );
    picket("shop", "incident page-settings", true, "no workload");

    let saved = picket(
        "shop",
        "incident not-needed inc-shop --why=known --yes --json",
        true,
        "",
    );
    let saved: Value = from_str(&saved).unwrap();
    assert_eq!(saved["proposal"]["incidents"][0]["would_page"], false);
    let take_back = format!("incident take-back {}", saved["setting"].as_str().unwrap());
    picket("shop", "incident page-settings", true, proposal);
    picket("pay", "incident page-settings", true, "no workload");
    picket("pay", &take_back, false, "refused");
    picket(
        "shop",
        "incident page-me inc-shop",
        false,
        "Take back the setting",
    );
    picket("shop", "role activity --json", true, "page_not_needed");

    let not_needed = |team: &str| {
        let report: Value = from_str(&picket(team, "report --since=1h --json", true, "")).unwrap();
        let mut figures = report["figures"].as_array().unwrap().iter();
        figures
            .find(|row| row["section"] == "pages" && row["name"] == "not_needed")
            .unwrap()["value"]
            .as_f64()
    };
    run.wait_until("the report counts the mark", async || {
        (not_needed("shop") == Some(1.0)).then_some(())
    })
    .await;
    assert_eq!(not_needed("pay"), Some(0.0));
    picket("shop", &take_back, true, "taken back");
    picket("shop", "incident page-settings", true, "no workload");
}
