//! Gives the night's pages to further notifiers, whose receivers lack a channel or lose it. Each page
//! must reach a channel, or the heartbeat must stop. While all channels work, it must go on.

use super::CATCH_UP_S;
use super::night::{END_AT, ReceiverPlan};
use super::receivers::{Channels, Heard, Receiver};
use picket::roles::agent::heartbeat::obstacle;
use picket_chatops::routing::routes::Routes;
use picket_chatops::settings::ChatOpsSettings;
use picket_core::blind_spot::BlindSpot;
use picket_core::parts::{HealthTracker, Part, PartReport, SILENT_AFTER_MS};
use picket_core::ports::{HealthReporter, PortError, TopicValue};
use picket_core::time::{Clock, Timestamp};
use picket_lab::eval::mesh::MeshClient;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex};

/// A failing notifier counts as such within this time.
const NOTICED_WITHIN_S: i64 = SILENT_AFTER_MS / 1000 + CATCH_UP_S;

/// A channels file. In most, the namespace `pay` has a receiver of its own.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Setup {
    /// `default` gets everything, so it shows what should page.
    Reference,
    TeamLacksVariable,
    TeamIsDeclaredEmpty,
    NoDefaultChannel,
    /// The team lacks its variable, and the receiver that would stand in is declared empty.
    NobodyStandsIn,
    DefaultGoesDown,
}

impl Setup {
    const ALL: [Self; 6] = [
        Self::Reference,
        Self::TeamLacksVariable,
        Self::TeamIsDeclaredEmpty,
        Self::NoDefaultChannel,
        Self::NobodyStandsIn,
        Self::DefaultGoesDown,
    ];

    fn settings(self) -> ChatOpsSettings {
        let hook = |name: &str| json!({"name": name, "webhook": {"url": "http://127.0.0.1:9"}});
        let unset = json!({"name": "pay", "webhook": {"url": ""}});
        let receivers: Vec<Value> = match self {
            Self::Reference | Self::DefaultGoesDown => vec![hook("default")],
            Self::TeamLacksVariable => vec![hook("default"), unset],
            Self::TeamIsDeclaredEmpty => vec![hook("default"), json!({"name": "pay"})],
            Self::NoDefaultChannel => vec![hook("pay")],
            Self::NobodyStandsIn => vec![json!({"name": "default"}), unset, hook("other")],
        };
        let routes = match self {
            Self::Reference | Self::DefaultGoesDown => json!([]),
            _ => json!([{"receiver": "pay", "namespaces": ["pay"]}]),
        };
        serde_json::from_value(json!({"receivers": receivers, "routes": routes})).unwrap()
    }

    fn outage(self) -> Option<Range<i64>> {
        (self == Self::DefaultGoesDown).then_some(230..480)
    }

    fn discards(self, page: &Heard) -> bool {
        self == Self::TeamIsDeclaredEmpty && page.workload.namespace == "pay"
    }

    /// Returns true if every page has a channel, and it has worked for long enough.
    fn works_at(self, now: i64) -> bool {
        let is_recovering = |down: Range<i64>| (down.start..down.end + CATCH_UP_S).contains(&now);
        !matches!(self, Self::NoDefaultChannel | Self::NobodyStandsIn)
            && !self.outage().is_some_and(is_recovering)
    }
}

/// What the notifier tells the agents about itself.
struct Report(Mutex<(PartReport, BTreeMap<&'static str, Vec<BlindSpot>>)>);

impl HealthReporter for Report {
    fn record_step(&self, outcome: Result<(), &PortError>) {
        let (report, spots) = &mut *self.0.lock().unwrap();
        report.record_step_result(outcome, report.at);
        report.set_blind_spots(spots.values().flatten().cloned().collect());
    }

    fn set_blind_spots(&self, source: &'static str, spots: Vec<BlindSpot>) {
        self.0.lock().unwrap().1.insert(source, spots);
    }
}

struct Installation {
    setup: Setup,
    receivers: Vec<Receiver>,
    channels: Channels,
    report: Report,
    tracker: HealthTracker,
    /// The seconds at which the agents withhold the heartbeat, with their reason.
    withheld: BTreeMap<i64, String>,
}

impl Installation {
    async fn step(&mut self, main: &Channels, now: i64) {
        let at = Timestamp(now * 1000);
        self.report.0.lock().unwrap().0.at = at;
        self.channels.step_beside(main, &self.report, now).await;
        let value = TopicValue {
            topic: Part::Chat.topic(),
            value: serde_json::to_vec(&self.report.0.lock().unwrap().0).unwrap(),
            revision: self.tracker.revision() + 1,
        };
        self.tracker.record_bus_poll(Some(&[value]), at);
        let why = obstacle(&self.tracker.states(at), false);
        self.withheld.extend(why.map(|why| (now, why)));
    }

    fn violations(&self, pages: &[Heard]) -> Vec<String> {
        let setup = self.setup;
        let heard: Vec<_> = self.receivers.iter().flat_map(Receiver::heard).collect();
        let is_lost = |page: &&Heard| {
            let is_reached = heard.iter().any(|message| {
                message.workload == page.workload
                    && message.severity >= page.severity
                    && (message.at - page.at).abs() <= CATCH_UP_S
            });
            let mut alarms = self.withheld.range(page.at..=page.at + NOTICED_WITHIN_S);
            !is_reached && !setup.discards(page) && alarms.next().is_none()
        };
        let lost = pages.iter().filter(is_lost);
        let lost = lost.map(|page| format!("{setup:?} beats on, and nobody hears {page:?}"));
        let needless = self.withheld.iter().find(|(at, _)| setup.works_at(**at));
        let needless = needless.map(|(at, why)| format!("{setup:?} stops at {at} s: {why}"));
        lost.chain(needless).collect()
    }
}

/// One notifier for each setup. None has `page_url`, which would get every page.
pub struct Installations(Vec<Installation>);

impl Installations {
    pub fn new(
        coordinator: &MeshClient,
        clock: &Clock,
        second: &Arc<AtomicI64>,
        folder: &Path,
    ) -> Self {
        let install = |setup: Setup| {
            let (settings, folder) = (setup.settings(), folder.join(format!("{setup:?}")));
            std::fs::create_dir(&folder).unwrap();
            let configured = settings.all_receivers();
            let has_channel = |name: &&str| {
                let mut all = configured.iter();
                all.any(|receiver| receiver.name == *name && !receiver.channels().is_empty())
            };
            let names = ["default", "pay", "other"].into_iter().filter(has_channel);
            let plans = names.map(|name| ReceiverPlan {
                name,
                message_ms: 5,
                down: setup.outage(),
            });
            let receivers: Vec<_> = plans
                .map(|plan| Receiver::new(plan, second.clone()))
                .collect();
            let (routes, coordinator) = (Routes::of(&settings), coordinator.clone());
            let report = PartReport::new(Part::Chat, "night".to_owned(), Timestamp(0));
            Installation {
                setup,
                channels: Channels::with_routes(routes, &receivers, coordinator, clock, &folder),
                receivers,
                report: Report(Mutex::new((report, BTreeMap::new()))),
                tracker: HealthTracker::new([Part::Chat].into(), Timestamp(0)),
                withheld: BTreeMap::new(),
            }
        };
        Self(Setup::ALL.map(install).into())
    }

    pub async fn step(&mut self, main: &Channels, now: i64) {
        for installation in &mut self.0 {
            installation.step(main, now).await;
        }
    }

    pub fn violations(&self) -> Vec<String> {
        let mut pages = self.0[0].receivers[0].heard();
        pages.retain(|page| page.at + NOTICED_WITHIN_S < END_AT);
        assert!(pages.iter().any(|page| page.workload.namespace == "pay"));
        let all = self.0.iter();
        all.flat_map(|installation| installation.violations(&pages))
            .collect()
    }
}
