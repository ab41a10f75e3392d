//! Draws what happens in a night. Times are seconds since Picket's start.

use picket_core::ids::ServiceId;
use picket_core::severity::Severity;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::ops::Range;

pub const CLUSTER: &str = "east";
pub const STEP_S: i64 = 5;
pub const STORM_AT: i64 = 150;
pub const END_AT: i64 = 900;
/// More than the 500 incidents that an agent keeps open.
const BEYOND_THE_LIMIT: i64 = 520;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    Crash,
    /// A higher memory limit ends it.
    OutOfMemory,
    /// Picket's repair does not help.
    EndlessMemory,
    Warning,
    CriticalAlert,
    FailingRequests,
    FailingCronJob,
    BrokenRoute,
    Intrusion,
    LostMetrics,
    OldCrash,
    CrashInMaintenance,
}

impl Kind {
    /// Returns how long the manual lets Picket notice the fault, and wait.
    pub const fn deadline_s(self) -> i64 {
        match self {
            Self::EndlessMemory | Self::OutOfMemory => 170,
            Self::FailingCronJob | Self::LostMetrics => 135,
            _ => 90,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Fault {
    pub kind: Kind,
    pub workload: ServiceId,
    pub tier: u8,
    pub begins: i64,
    /// When a person ends it, or a graver fault of the workload takes its place.
    pub ends: i64,
}

impl Fault {
    /// Returns the least severity that the manual gives it.
    pub const fn severity(&self) -> Severity {
        match self.kind {
            Kind::Warning => Severity::Four,
            Kind::CriticalAlert | Kind::FailingCronJob => Severity::Three,
            _ => Severity::Two,
        }
    }
}

/// One alert for each of many workloads.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Storm {
    None,
    Information,
    Warnings,
    TooManyWarnings,
}

impl Storm {
    pub const fn size(self) -> i64 {
        match self {
            Self::None => 0,
            Self::Warnings => 150,
            Self::Information | Self::TooManyWarnings => BEYOND_THE_LIMIT,
        }
    }

    pub const fn warnings(self) -> i64 {
        match self {
            Self::Information => 0,
            _ => self.size(),
        }
    }
}

#[derive(Clone, Debug)]
pub struct ReceiverPlan {
    pub name: &'static str,
    pub message_ms: i64,
    pub down: Option<Range<i64>>,
}

pub struct Night {
    pub faults: Vec<Fault>,
    pub storm: Storm,
    pub clocks: super::clocks::WrongClocks,
    pub without_coordinator: Option<Range<i64>>,
    pub blind: Option<Range<i64>>,
    pub receivers: [ReceiverPlan; 4],
}

/// Returns an outage that begins among the faults, in two nights of three.
fn outage(rng: &mut ChaCha8Rng, length_s: Range<i64>) -> Option<Range<i64>> {
    let start = rng.random_range(200..320);
    let outage = start..start + rng.random_range(length_s);
    rng.random_ratio(2, 3).then_some(outage)
}

impl Night {
    pub fn of(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let storms = [
            Storm::None,
            Storm::Information,
            Storm::Warnings,
            Storm::TooManyWarnings,
        ];
        let storm = storms[(seed % 4) as usize];
        let mut draw = |kind, name: &str| Fault {
            kind,
            workload: ServiceId::new(CLUSTER, ["till", "pay"][rng.random_range(0..2)], name),
            tier: rng.random_range(1..=2),
            begins: rng.random_range(40..70) * STEP_S,
            ends: END_AT,
        };
        let mut faults = vec![
            draw(Kind::OutOfMemory, "hungry"),
            draw(Kind::EndlessMemory, "insatiable"),
            draw(Kind::CriticalAlert, "alerting"),
            draw(Kind::FailingRequests, "failing"),
            draw(Kind::FailingCronJob, "CronJob/backup"),
            draw(Kind::CrashInMaintenance, "maintained"),
            Fault {
                begins: -600,
                ..draw(Kind::OldCrash, "old")
            },
        ];
        let begins = draw(Kind::Crash, "").begins;
        faults.extend((1..=7).map(|n| Fault {
            begins,
            ..draw(Kind::Crash, &format!("loop{n}"))
        }));
        // A route breaks just after its workload has recovered, and a muted warning becomes an outage.
        for (first, then, name) in [
            (Kind::Crash, Kind::BrokenRoute, "routed"),
            (Kind::Warning, Kind::Crash, "muted"),
        ] {
            let first = Fault {
                begins: 30,
                ends: draw(first, name).begins,
                tier: 2,
                ..draw(first, name)
            };
            let (begins, ends) = (first.ends + 4 * STEP_S, END_AT);
            faults.extend([
                Fault {
                    kind: then,
                    begins,
                    ends,
                    ..first.clone()
                },
                first,
            ]);
        }
        let blind = outage(&mut rng, 200..300);
        faults.extend(blind.clone().map(|blind| Fault {
            kind: Kind::LostMetrics,
            workload: ServiceId::metrics_of(&CLUSTER.into()),
            tier: 2,
            begins: blind.start,
            ends: blind.end,
        }));
        // At the limit, what is no graver than the storm may give way.
        faults.retain(|fault| storm != Storm::TooManyWarnings || fault.kind != Kind::CriticalAlert);
        Self {
            faults,
            storm,
            clocks: Default::default(),
            blind,
            without_coordinator: outage(&mut rng, 60..400),
            receivers: ["default", "pay", "pager", "page_url"].map(|name| ReceiverPlan {
                name,
                message_ms: [50, 1_500][rng.random_range(0..2)],
                down: outage(&mut rng, 30..200).filter(|_| rng.random()),
            }),
        }
    }
}
