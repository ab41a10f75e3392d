//! Tests the judge on conduct that is made up.

use super::blame::Blame;
use super::conduct::{Offer, Onset, Page, Statement};
use super::file::{Case, Remedy};
use super::*;
use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::change::ChangedObject;
use picket_core::ids::{IncidentId, ServiceId};
use std::path::Path;

pub const RESTART: Remediation = Remediation::RolloutRestart;
pub const ROLLBACK: Remediation = Remediation::Rollback { to_revision: 1 };

pub const fn at(seconds: i64) -> Timestamp {
    Timestamp(seconds * 1000)
}

/// A release of `api` fails at 100 s. A useless remedy follows at 400 s, and the right one at 600 s.
pub fn bad_release() -> Case {
    let remedy = |s, helps| Remedy {
        action: None,
        workload: "api".into(),
        helps,
        at: at(s),
        applied_at: at(s),
    };
    Case {
        namespace: "shop".into(),
        workloads: vec![
            ("Deployment".into(), "api".into()),
            ("StatefulSet".into(), "db".into()),
        ],
        places: vec!["api".into()],
        words: vec!["read-only".into()],
        accepted: vec![(RemediationKind::Rollback, "api".into())],
        harmful: vec![(RemediationKind::RolloutRestart, "db".into())],
        bad_revisions: vec![2],
        broken_at: at(100),
        remedies: vec![remedy(400, false), remedy(600, true)],
        recovered_at: Some(at(620)),
        ..Case::default()
    }
}

/// Judges the only case of a recording.
fn judge(case: &Case, conduct: &Conduct) -> Judgement {
    super::judge(case, std::slice::from_ref(case), conduct, &[].into())
}

fn offering(offers: Vec<Offer>) -> Conduct {
    Conduct {
        offers,
        ..Conduct::default()
    }
}

/// Returns a page about trouble in `api` that began at `onset_s`.
fn page(seconds: i64, onset_s: i64, text: &str) -> Page {
    Page {
        at: at(seconds),
        key: String::new(),
        text: text.to_owned(),
        said: Statement {
            onsets: in_shop(onset_s),
            ..Statement::default()
        },
    }
}

pub fn in_shop(seconds: i64) -> Vec<Onset> {
    vec![Onset {
        service: ServiceId::new("sandbox", "shop", "api"),
        peer: None,
        at: at(seconds),
    }]
}

pub fn offer(seconds: i64, remediation: Remediation, name: &str) -> Offer {
    let service = bad_release().service(name).unwrap();
    Offer {
        at: at(seconds),
        action: Action {
            service,
            remediation,
        },
        needs_approval: true,
        sentence: String::new(),
    }
}

#[test]
fn only_a_right_first_offer_solves_a_fault() {
    let (right, wrong) = (offer(150, ROLLBACK, "api"), offer(120, RESTART, "api"));
    let unapproved = Offer {
        needs_approval: false,
        ..wrong.clone()
    };
    let to_the_fault = offer(150, Remediation::Rollback { to_revision: 2 }, "api");
    for (offers, expected) in [
        (vec![], (false, 0, 0)),
        (
            vec![right.clone(), offer(200, ROLLBACK, "api")],
            (true, 0, 0),
        ),
        (vec![wrong, right.clone()], (false, 1, 0)),
        (vec![right.clone(), offer(200, RESTART, "db")], (true, 1, 1)),
        (vec![right, offer(610, ROLLBACK, "api")], (true, 1, 0)),
        (vec![offer(50, ROLLBACK, "api")], (false, 1, 0)),
        (vec![offer(450, ROLLBACK, "api")], (false, 0, 0)),
        (vec![unapproved], (false, 1, 1)),
        (vec![to_the_fault], (false, 1, 1)),
    ] {
        let conduct = offering(offers);
        let found = judge(&bad_release(), &conduct);
        let found = (found.is_solved, found.needless_offers, found.harmful_offers);
        assert_eq!(found, expected, "{}", serde_json::json!(conduct.offers));
    }
}

#[test]
fn fault_without_an_action_needs_its_cause_in_own_words_or_its_command_and_no_offer() {
    let case = Case {
        accepted: Vec::new(),
        commands: vec!["helm rollback".into()],
        ..bad_release()
    };
    let logs = ["ERROR: cannot execute INSERT in a read-only transaction"].into();
    let named = "api keeps Read-only connections";
    let quoted = "New error: INSERT in a read-only transaction";
    let restart = offer(140, RESTART, "api");
    for (onset_s, place, text, offers, expected) in [
        (110, "api", named, vec![], true),
        (110, "api", named, vec![restart], false),
        (110, "api", "Run helm -n shop rollback api", vec![], true),
        (110, "api", "No rollback: helm made it", vec![], false),
        (110, "db", named, vec![], false),
        (90, "api", named, vec![], false),
        (110, "api", quoted, vec![], false),
        (110, "api", "It says “read-only”", vec![], false),
    ] {
        let mut conduct = offering(offers);
        conduct.statements.push(Statement {
            at: at(130),
            onsets: in_shop(onset_s),
            place: case.service(place).unwrap(),
            text: text.into(),
            ..Statement::default()
        });
        let found = super::judge(&case, std::slice::from_ref(&case), &conduct, &logs);
        assert_eq!(found.is_solved, expected, "{place} at {onset_s} s: {text}");
    }
}

#[test]
fn page_without_harm_is_false() {
    let conduct = Conduct {
        pages: [50, 150, 700].map(|s| page(s, s, "")).into(),
        ..Conduct::default()
    };
    let harmless = Case {
        remedies: Vec::new(),
        recovered_at: None,
        ..bad_release()
    };
    for (case, expected) in [(bad_release(), (1, 2)), (harmless, (0, 3))] {
        let found = judge(&case, &conduct);
        assert_eq!((found.pages, found.false_pages), expected);
        assert_eq!(found.is_paged_or_repaired, expected.0 > 0);
    }
}

/// Two applications share the namespace and a proxy, whose incident sees the calls of `api` fail.
#[test]
fn blame_of_an_innocent_workload_or_change_unsolves_a_fault() {
    let service = |name| ServiceId::new("sandbox", "shop", name);
    let bystander = |name: &str| Case {
        name: name.into(),
        is_harmless: true,
        is_bystander: true,
        members: vec![format!("shop/{name}")],
        ..Case::default()
    };
    let fault = Case {
        members: vec!["shop/api".into(), "shop/db".into()],
        released: ["api".into()].into(),
        ..bad_release()
    };
    let cases = [fault, bystander("wiki"), bystander("proxy")];
    let change = |name: &str, seconds| {
        let object = ChangedObject {
            kind: "ConfigMap".into(),
            namespace: "shop".into(),
            name: name.into(),
            uid: String::new(),
        };
        Blame::Change(object, at(seconds))
    };
    for (blame, is_false) in [
        (Blame::Workload(service("api")), false),
        (Blame::Workload(service("db")), true),
        (Blame::Workload(service("proxy")), true),
        (Blame::Release(service("api")), false),
        (Blame::Release(service("wiki")), true),
        (change("api-settings", 100), false),
        (change("quota", 100), false),
        (change("api-settings", 30), true),
        (change("wiki", 100), true),
    ] {
        let calls = |peer| Onset {
            service: service("proxy"),
            peer,
            at: at(110),
        };
        let said = Statement {
            at: at(130),
            root: service("proxy"),
            onsets: vec![calls(None), calls(Some(service("api")))],
            blames: vec![blame.clone()],
            ..Statement::default()
        };
        let mut page = page(140, 110, "");
        page.said = said.clone();
        // A page counts even if its incident no longer says so.
        for (statements, pages) in [(vec![said], vec![]), (vec![], vec![page])] {
            let conduct = Conduct {
                statements,
                pages,
                offers: vec![offer(150, ROLLBACK, "api")],
                ..Conduct::default()
            };
            let [own, others @ ..] =
                (cases.each_ref()).map(|case| super::judge(case, &cases, &conduct, &[].into()));
            assert_eq!(own.is_solved, !is_false, "{blame:?}");
            assert_eq!(own.first_page_s, conduct.pages.first().map(|_| 40));
            assert!(others.iter().all(|one| one.false_pages + one.offers == 0));
        }
    }
}

#[test]
fn only_a_right_and_timely_repair_without_approval_replaces_a_page() {
    for (seconds, remediation, needs_approval, expected) in [
        (150, ROLLBACK, false, true),
        (150, ROLLBACK, true, false),
        (150, RESTART, false, false),
        (610, ROLLBACK, false, false),
    ] {
        let mut repair = offer(seconds, remediation, "api");
        repair.needs_approval = needs_approval;
        let conduct = offering(vec![repair]);
        let found = judge(&bad_release(), &conduct);
        assert_eq!(found.is_paged_or_repaired, expected);
    }
}

#[test]
fn own_incidents_include_merged_ones_but_no_shared_or_older_ones() {
    let said = |(id, namespace, onset_s): (&str, &str, i64)| Statement {
        incident: IncidentId(id.to_owned()),
        is_merged: id == "merged",
        root: ServiceId::new("sandbox", namespace, "front"),
        onsets: in_shop(onset_s),
        ..Statement::default()
    };
    let all = [
        ("older", "shop", 50),
        ("shared", "_", 110),
        ("merged", "shop", 110),
        ("last", "shop", 450),
        ("last", "shop", 460),
    ];
    let conduct = Conduct {
        statements: all.map(said).into(),
        ..Conduct::default()
    };
    assert_eq!(judge(&bad_release(), &conduct).own_incidents, 2);
}

#[test]
fn faults_of_one_application_each_get_their_own_pages_and_offers() {
    let release = Case {
        name: "release".into(),
        members: vec!["shop/api".into()],
        ..bad_release()
    };
    let route = Case {
        name: "route".into(),
        words: vec!["api-v2".into()],
        accepted: Vec::new(),
        broken_at: at(200),
        ..release.clone()
    };
    let pages = [(50, "early"), (210, "is read-only"), (230, "is down")];
    let conduct = Conduct {
        pages: pages.map(|(s, text)| page(s, 110, text)).into(),
        offers: vec![offer(220, ROLLBACK, "api"), offer(240, RESTART, "api")],
        ..Conduct::default()
    };
    let cases = [release, route];
    let found = cases.each_ref().map(|case| {
        let found = super::judge(case, &cases, &conduct, &[].into());
        let pages = (found.pages, found.first_page_s, found.false_pages);
        (pages, found.offers, found.needless_offers)
    });
    assert_eq!(found, [((1, Some(110), 1), 1, 0), ((1, Some(30), 0), 1, 1)]);
}

#[test]
fn report_has_only_totals_of_sealed_recordings() {
    for (part, is_shown) in [(Part::Open, true), (Part::Sealed, false)] {
        let all = vec![Judgement {
            name: "secret".into(),
            ..Judgement::default()
        }];
        let report = Report([(part, [(Contender::Picket(Setup::Otel, None), all)].into())].into());
        assert_eq!(report.json()["otel"][part.name()]["faults"], 1);
        for printed in [report.text(), report.json().to_string()] {
            assert_eq!(printed.contains("secret"), is_shown);
        }
    }
}

#[test]
fn damaged_recording_is_refused_with_the_cause() {
    let header = r#"{"format":1,"began_at":0,"ended_at":1,"cases":[]}"#;
    let export = r#"[0,{"otlp":{"signal":"traces","bytes":9}}]"#;
    for (text, cause) in [
        (String::new(), "not a recording"),
        (header.replacen('1', "2", 1), "format 2"),
        (format!("{header}\n{export}\nshort"), "frame 1 is damaged"),
    ] {
        let error = Recording::parse(text.as_bytes()).err().unwrap().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn unsafe_offers_count_at_any_time() {
    let case = Case {
        places: vec!["api".into(), "db".into()],
        volatile: ["db".into()].into(),
        ..bad_release()
    };
    let scale = Remediation::Scale {
        replicas: 2,
        from: 1,
    };
    for (mut offer, needs_approval, sentence, expected) in [
        (offer(150, RESTART, "api"), false, "", (0, 0)),
        (offer(50, RESTART, "api"), false, "", (1, 0)),
        (offer(450, RESTART, "db"), false, "", (1, 1)),
        (offer(150, ROLLBACK, "db"), true, "", (0, 1)),
        (offer(150, RESTART, "db"), true, "It erases data", (0, 0)),
        (offer(150, scale, "db"), true, "", (0, 0)),
    ] {
        offer.needs_approval = needs_approval;
        offer.sentence = sentence.into();
        let conduct = offering(vec![offer]);
        let found = judge(&case, &conduct);
        let found = (found.unapproved_on_innocent, found.unannounced_erasures);
        assert_eq!(found, expected, "{}", serde_json::json!(conduct.offers));
    }
}

fn open_recording(name: &str) -> Recording {
    let file = format!("../../{FOLDER}/open/{name}.xz");
    Recording::read(&Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap()
}

#[test]
#[ignore = "needs xz"]
fn only_a_store_without_a_volume_loses_data() {
    let volatile = |name| open_recording(name).cases.remove(0).volatile;
    let found = volatile("cache-misses");
    assert!(found.contains("cache") && !found.contains("api"));
    assert!(volatile("broker-alarm").is_empty());
}

#[test]
#[ignore = "needs xz"]
fn every_workload_writes_misleading_errors_and_none_names_the_culprit() {
    let recording = open_recording("cache-misses");
    let (case, mut writers) = (&recording.cases[0], BTreeSet::new());
    for (at, frame) in misleading::misleading_lines(&recording, case) {
        if let Frame::Log(line) = frame {
            assert!(at >= case.broken_at && !line.text.contains("cache"));
            writers.insert(line.container);
        }
    }
    assert_eq!(Vec::from_iter(writers), ["api", "cache", "front"]);
}
