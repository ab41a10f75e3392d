//! Runs the diagnosis on the public data set, prints the results and checks that no action is on a
//! wrong service.
//!
//! The test is ignored without `PICKET_DATA`, and fails if it is set and the data is missing.

use crate::dataset_path;
use picket_evaluation::{Dataset, itbench};

#[test]
#[ignore = "needs PICKET_DATA"]
fn itbench_has_no_wrong_actions() {
    let path = dataset_path("itbench");
    let report = itbench::evaluate(&Dataset::open(&path).unwrap(), |_, _| ()).unwrap();
    for one in &report.judged {
        eprintln!(
            "  {} {:?}: {:?} at {:?} of {}, first {:?}; {}",
            one.scenario, one.outcome, one.right, one.position, one.ranked, one.first, one.sentence
        );
    }
    eprintln!(
        "top1 {:.3} top3 {:.3} of {}, by chance {:.3}; named {}, abstained {}; acts {}, wrong {}; \
         unknown {:?}",
        report.top1,
        report.top3,
        report.cases,
        report.top1_by_chance,
        report.named,
        report.abstained,
        report.acts_proposed,
        report.acts_wrong,
        report.unknown
    );
    assert_eq!(
        report.scenarios,
        report.cases + report.not_rankable + report.no_alerts + report.no_truth
    );
    assert!(
        report.cases > 0 && report.alerts > report.alerts_unknown + report.alerts_unplaced,
        "{report:?}"
    );
    assert_eq!(report.acts_wrong, 0, "{report:?}");
}
