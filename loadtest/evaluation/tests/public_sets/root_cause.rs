//! Checks that the ranking reaches minimum scores on the public data sets.
//!
//! The tests are ignored without `PICKET_DATA`, and fail if it is set and the data is missing.

use crate::dataset_path;
use picket_evaluation::{Dataset, RootCauseReport, nezha, petshop};

fn open_dataset(name: &str) -> Dataset {
    Dataset::open(&dataset_path(name)).unwrap()
}

fn print_report(report: &RootCauseReport) {
    eprintln!(
        "top1 {:.3} top3 {:.3} top5 {:.3} of {}; named {:.3}; specificity {:.3} over {}; largest \
         z {:.2?}; live ranking {:.3?}; {:?}",
        report.top1,
        report.top3,
        report.top5,
        report.cases,
        report.top1_named,
        report.specificity,
        report.normal_windows,
        report.largest_z,
        report.live_ranking,
        report.parts
    );
    for case in report.placed.iter().filter(|p| p.position != Some(1)) {
        eprintln!(
            "  {} wants {} at {:?}, first {:?}: {:?}",
            case.case, case.truth, case.position, case.first, case.reasons
        );
    }
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn petshop_meets_minimum_scores() {
    let set = open_dataset("petshop");
    let report = petshop::evaluate(&set, |_, _| ()).unwrap();
    print_report(&report);
    assert!(report.live_ranking[0] >= 0.5, "{report:?}");
    assert!(
        report.top1 >= 0.50 && report.top3 >= 0.82 && report.specificity >= 0.75,
        "{report:?}"
    );
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn nezha_online_boutique_meets_minimum_scores() {
    let set = open_dataset("nezha");
    let report = nezha::evaluate(&set, "2022-08-22", |_, _| ()).unwrap();
    print_report(&report);
    assert!(report.live_ranking[0] >= 0.6, "{report:?}");
    assert!(
        report.top1 >= 0.58 && report.top3 >= 0.79 && report.top5 >= 0.87,
        "{report:?}"
    );
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn nezha_train_ticket_meets_minimum_scores() {
    let set = open_dataset("nezha");
    let report = nezha::evaluate(&set, "2023-01-29", |_, _| ()).unwrap();
    print_report(&report);
    assert!(report.live_ranking[0] >= 0.1, "{report:?}");
    assert!(
        report.top1 >= 0.18 && report.top3 >= 0.32 && report.top5 >= 0.40,
        "{report:?}"
    );
}
