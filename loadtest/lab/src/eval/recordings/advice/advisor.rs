//! Runs the product's investigations beside a replay, with the store and the ledger that their tools
//! read.

use super::super::conduct::Conduct;
use super::super::file::{CLUSTER, Recording};
use super::Run;
use super::model::{ROUND_MS, TimedModel, askable_incidents};
use crate::eval::mesh::{Mesh, MeshAgents, MeshClient};
use anyhow::{Context as _, bail, ensure};
use futures::future::BoxFuture;
use picket::roles::agent::history::HistorySync;
use picket::roles::agent::tool_sources::BusSources;
use picket::roles::store::StoreLine;
use picket::setup::models::build_models;
use picket::setup::search_models::build_compressor;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::config::{Config, Diagnostics, Span};
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::ids::{AgentKind, Principal};
use picket_core::investigation::InvestigationEnd;
use picket_core::ports::{Coordinator as _, PortResult};
use picket_core::requested::{ActionRequest, RequestCheck};
use picket_core::suggested::SuggestionRequest;
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_diagnosis::Retriever;
use picket_investigation::{Investigations, Ledger};
use picket_models::HttpModel;
use picket_state_machine::InMemoryCoordinator;
use picket_store::{
    BatchJournal, LedgerAndBusReader, Retention, SqliteStore, StoreRequest, StoreResponse,
    StoreService,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::runtime::Handle;
use tokio::sync::watch;

/// The replay measures what a model finds and not its speed, so this only ends a call that hangs.
const MODEL_DEADLINE: Span = Span::from_s(25 * 60);
/// The journal stays empty, because the store is never down.
const JOURNAL_BYTES_MAX: u64 = 1 << 20;
const SRE: Principal = Principal::Agent(AgentKind::Sre);

/// The configured models, and the runtime with real time on which they are called.
#[derive(Clone)]
pub struct ModelSource {
    config: Arc<Config>,
    pub outside: Handle,
}

impl ModelSource {
    /// Takes only the settings of the models, so that the rules stay as they are without one.
    pub fn new(diagnostics: Diagnostics) -> anyhow::Result<Self> {
        let mut config = Config {
            diagnostics,
            ..Config::default()
        };
        config.diagnostics.models.deadline = MODEL_DEADLINE;
        let source = Self {
            config: Arc::new(config),
            outside: Handle::current(),
        };
        ensure!(
            source.config.diagnostics.investigation.enabled && !source.models()?.is_empty(),
            "no model can investigate; set diagnostics.llm_provider, diagnostics.model and the \
             provider's key in the file of --config"
        );
        Ok(source)
    }

    /// The spending record is on the bus, so a bus of their own gives them a fresh budget.
    fn models(&self) -> anyhow::Result<Vec<HttpModel>> {
        let variable = |name: &str| std::env::var(name).ok();
        build_models(&self.config, &InMemoryBus::default(), variable)
    }
}

#[derive(Clone)]
struct LocalStore(Arc<StoreService<SqliteStore>>);

impl StoreLine for LocalStore {
    async fn query(&self, question: &StoreRequest) -> anyhow::Result<StoreResponse> {
        match self.0.answer(question).await {
            StoreResponse::Failed { why } => bail!(why),
            answer => Ok(answer),
        }
    }
}

struct LocalLedger {
    coordinator: InMemoryCoordinator,
    commands: AtomicU64,
}

impl Ledger for LocalLedger {
    fn check(&self, request: ActionRequest) -> BoxFuture<'_, PortResult<RequestCheck>> {
        let suggestion = SuggestionRequest::unreviewed(request);
        let state = self.coordinator.clone_state();
        let check = state.check_suggestion(&SRE, &suggestion, None);
        Box::pin(std::future::ready(Ok(check)))
    }

    fn submit(&self, command: Command) -> BoxFuture<'_, PortResult<Answer>> {
        let number = self.commands.fetch_add(1, Ordering::Relaxed);
        let id = format!("suggestion-{number}").into();
        Box::pin(async move { self.coordinator.handle_for(SRE).submit(id, command).await })
    }

    fn entries(&self) -> BoxFuture<'_, PortResult<Vec<LedgerEntry>>> {
        Box::pin(async move { self.coordinator.handle_for(SRE).entries(0).await })
    }
}

pub struct Advisor {
    investigations: Investigations<TimedModel<HttpModel>, InMemoryBus>,
    askable: watch::Sender<BTreeSet<String>>,
    bus: InMemoryBus,
    revision: u64,
    ledger: MeshClient,
    history: HistorySync<InMemoryBus, LocalStore>,
    recorder: LedgerAndBusReader,
    store: LocalStore,
    _folder: tempfile::TempDir,
}

impl Advisor {
    pub fn new(
        source: &ModelSource,
        mesh: &Mesh,
        retriever: Arc<Retriever>,
    ) -> anyhow::Result<Self> {
        let bus = &mesh.bus.inner;
        let clock = mesh.clock();
        let (config, folder) = (&source.config, tempfile::tempdir()?);
        let store = LocalStore(Arc::new(StoreService::new(
            SqliteStore::new(folder.path().join("picket.db"), clock.clone()),
            "a file".to_owned(),
            Retention::from(&config.store),
            BatchJournal::new(folder.path().join("waiting.jsonl"), JOURNAL_BYTES_MAX),
            clock.clone(),
            Arc::new(|_, _| Err("nobody signs in a replay".to_owned())),
        )));
        let history = HistorySync::with_store(bus.clone(), store.clone(), &AgentKind::ALL);
        let mut history = history.context("there is no agent")?;
        history.set_clusters(&[CLUSTER.into()]);
        let ledger = Arc::new(LocalLedger {
            coordinator: mesh.coordinator.clone(),
            commands: AtomicU64::default(),
        });
        let sources = BusSources::with_store(bus.clone(), store.clone(), clock).with_ledger(ledger);
        let askable = watch::Sender::default();
        let timed = |model| TimedModel {
            model: Arc::new(model),
            outside: source.outside.clone(),
            askable: askable.subscribe(),
        };
        let investigations = picket_assembly::investigations(
            config,
            &AgentKind::ALL,
            source.models()?.into_iter().map(timed).collect(),
            bus.clone(),
            Arc::new(sources),
            retriever,
            build_compressor(&config.diagnostics.rag)?,
        );
        Ok(Self {
            investigations,
            askable,
            bus: bus.clone(),
            revision: 0,
            ledger: mesh.operator(),
            history,
            recorder: LedgerAndBusReader::default(),
            store,
            _folder: folder,
        })
    }

    pub fn without_diagnosis(mut self) -> Self {
        self.investigations = self.investigations.without_diagnosis();
        self
    }

    /// Call it after each step of the agents.
    pub async fn step(
        &mut self,
        agents: &mut MeshAgents,
        recording: &Recording,
        conduct: &mut Conduct,
        now: Timestamp,
    ) -> anyhow::Result<()> {
        self.history.step(agents, true, now).await?;
        let (bus, store) = (&self.bus, &self.store.0);
        self.recorder.step(&self.ledger, bus, store).await?;
        let mut askable = askable_incidents(&recording.cases, conduct, now);
        askable.retain(|_| now.plus_ms(ROUND_MS) < recording.ended_at);
        self.askable.send_replace(askable);
        self.investigations.step(&[CLUSTER.into()], true).await?;
        let topics = topics::INVESTIGATION.all();
        for published in topics.read_new(bus, &mut self.revision).await? {
            // The newest comes first.
            for record in Vec::from_iter(published.runs()).into_iter().rev() {
                let is_known = |run: &Run| {
                    run.incident == published.incident && run.record.started_at == record.started_at
                };
                if matches!(
                    record.end,
                    InvestigationEnd::Queued | InvestigationEnd::Running
                ) {
                    continue;
                }
                match conduct.runs.iter_mut().find(|run| is_known(run)) {
                    Some(run) => run.record.clone_from(record),
                    None => conduct.runs.push(Run {
                        incident: published.incident.clone(),
                        ended_at: record.ended_at.unwrap_or(now),
                        record: record.clone(),
                    }),
                }
            }
        }
        Ok(())
    }
}
