//! The Numenta Anomaly Benchmark (A. Lavin, S. Ahmad, "Evaluating real-time anomaly detection
//! algorithms: the Numenta Anomaly Benchmark", ICMLA 2015). It has labelled time series; a detector
//! scores higher if it detects a window earlier and reports fewer rows outside the windows.
//!
//! | part | what |
//! |---|---|
//! | `civil` | reads timestamps |
//! | `corpus` | reads the series and their windows |
//! | `cost` | the three application profiles |
//! | `scorer` | the value of a detection in each row, the search for the best threshold, the normalised score |
//! | `report` | runs Picket's own detector on a data set |

mod corpus;
mod cost;
mod report;
mod scorer;

pub use corpus::{AnomalyWindow, LabelledCorpus, LabelledSeries};
pub use cost::CostProfile;
pub use report::{NabReport, build_report, evaluate, score_series};
pub use scorer::{BestThreshold, ScoredCorpus, ThresholdResult};
