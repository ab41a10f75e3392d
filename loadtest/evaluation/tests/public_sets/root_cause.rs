//! Checks that the ranking reaches minimum scores on the public data sets.
//!
//! The tests are ignored without `PICKET_DATA`, and fail if it is set and the data is missing.

use crate::dataset_path;
use picket_evaluation::{Dataset, nezha, petshop};

fn open_dataset(name: &str) -> Dataset {
    Dataset::open(&dataset_path(name)).unwrap()
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn petshop_meets_minimum_scores() {
    let set = open_dataset("petshop");
    let report = petshop::evaluate(&set, |_, _| ()).unwrap();
    assert!(report.live_ranking[0] >= 0.5, "{report:?}");
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn nezha_online_boutique_meets_minimum_scores() {
    let set = open_dataset("nezha");
    let report = nezha::evaluate(&set, "2022-08-22", |_, _| ()).unwrap();
    assert!(report.live_ranking[0] >= 0.6, "{report:?}");
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn nezha_train_ticket_meets_minimum_scores() {
    let set = open_dataset("nezha");
    let report = nezha::evaluate(&set, "2023-01-29", |_, _| ()).unwrap();
    assert!(report.live_ranking[0] >= 0.1, "{report:?}");
}
