//! The state that all pages share.

use crate::controls::Options;
use crate::dialog::Question;
use crate::router;
use leptos::prelude::*;
use picket_dashboard_api::playbooks::PlaybookRow;
use picket_dashboard_api::status::{ClusterCounts, Me, Status};
use picket_dashboard_presentation::address::{Address, Page};

/// The state of the stream of events from the server.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Connection {
    Connecting,
    Live,
    /// The connection broke; the page reconnects by itself.
    Lost,
}

#[derive(Copy, Clone)]
pub struct App {
    pub address: RwSignal<Address>,
    pub page: Memo<Page>,
    /// The cluster that the top bar selects; empty for all. The address of every page has it.
    pub cluster: Memo<String>,
    pub connection: RwSignal<Connection>,
    /// Changes with every event, because it contains the clock.
    pub status: RwSignal<Status>,
    /// True while the server sends events, and the coordinator and the bus answer it.
    pub is_current: Memo<bool>,
    /// The ids and titles of the agents.
    pub agents: Memo<Options>,
    pub clusters: Memo<Options>,
    pub me: RwSignal<Me>,
    /// Counts the seconds in which the page was visible.
    pub seconds: RwSignal<u64>,
    /// The value of `seconds` when the last command succeeded, and the number of commands so far.
    pub last_command: RwSignal<(u64, u32)>,
    /// The command that awaits confirmation; `None` while the dialog is closed.
    pub question: RwSignal<Option<Question>>,
    /// A question from the top bar. It is not in the address, because asking can cost money.
    pub asked: RwSignal<String>,
    /// A drafted playbook on its way to the policy's editor.
    pub drafted: RwSignal<Option<PlaybookRow>>,
    /// The result of the last command.
    pub notice: RwSignal<String>,
}

impl App {
    fn new() -> Self {
        let address = RwSignal::new(router::current());
        let status = RwSignal::new(Status::default());
        let connection = RwSignal::new(Connection::Connecting);
        Self {
            address,
            page: Memo::new(move |_| address.with(|address| address.page.clone())),
            cluster: Memo::new(move |_| address.with(|address| address.get("cluster").to_owned())),
            connection,
            status,
            is_current: Memo::new(move |_| {
                connection.get() == Connection::Live
                    && status.with(|status| status.clock.fault.is_empty())
            }),
            agents: Memo::new(move |_| status.with(agent_options)),
            clusters: Memo::new(move |_| status.with(cluster_options)),
            me: RwSignal::new(Me::default()),
            seconds: RwSignal::new(0),
            last_command: RwSignal::new((0, 0)),
            question: RwSignal::new(None),
            asked: RwSignal::new(String::new()),
            drafted: RwSignal::new(None),
            notice: RwSignal::new(String::new()),
        }
    }

    /// Returns a parameter of the address, and subscribes to the address.
    pub fn parameter(self, key: &str) -> String {
        self.address.with(|address| address.get(key).to_owned())
    }

    /// Returns the address of a page in the selected cluster.
    pub fn within(self, page: Page) -> Address {
        page.with("cluster", &self.cluster.get())
    }

    /// Returns the counts of the selected cluster; `None` if there is no such cluster.
    pub fn counts(self) -> Option<ClusterCounts> {
        let cluster = self.cluster.get();
        self.status.with(|status| status.counts.of(&cluster))
    }

    /// Returns the coordinator's time without subscribing to it.
    pub fn now_ms(self) -> i64 {
        self.status.with_untracked(|status| status.clock.now_ms)
    }

    /// Returns the stop epoch that the user sees. A later STOP invalidates a command that names it.
    pub fn stop_epoch(self) -> u64 {
        self.status
            .with_untracked(|status| status.safety.stop.epoch)
    }

    pub fn agent_title(self, id: &str) -> String {
        self.agents.with(|agents| {
            let found = agents.iter().find(|(known, _)| known == id);
            found.map_or_else(|| id.to_owned(), |(_, title)| title.clone())
        })
    }
}

fn agent_options(status: &Status) -> Options {
    let agents = status.safety.agents.iter();
    agents.map(|a| (a.id.clone(), a.title.clone())).collect()
}

fn cluster_options(status: &Status) -> Options {
    let clusters = status.counts.clusters.iter();
    clusters.map(|c| (c.name.clone(), c.name.clone())).collect()
}

thread_local! {
    static APP: App = App::new();
}

pub fn app() -> App {
    APP.with(|app| *app)
}

/// Returns true if the server lists `command` among those that the user may send.
pub fn allows(can: &[String], command: &str) -> bool {
    can.iter().any(|allowed| allowed == command)
}
