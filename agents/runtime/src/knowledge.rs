//! Collects the causes and runbooks of agents for their engine and their manifests.

use crate::AgentProfile;
use picket_core::knowledge::Document;
use picket_core::manifest::AgentManifest;
use picket_core::ports::{PortError, PortResult};
use picket_diagnosis::{Catalogue, EngineSettings, EvidenceEngine, Retriever, parse_document};
use std::sync::Arc;

/// A runbook or post-mortem that is embedded in the program. [`runbooks!`](crate::runbooks) lists
/// them.
#[derive(Copy, Clone, Debug)]
pub struct Runbook {
    pub id: &'static str,
    /// The front matter and the Markdown.
    pub text: &'static str,
}

/// Embeds the file `runbooks/ID.md` of the calling crate for each id.
#[macro_export]
macro_rules! runbooks {
    ($($id:literal),* $(,)?) => {
        &[$($crate::Runbook {
            id: $id,
            text: include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/runbooks/", $id, ".md")),
        }),*]
    };
}

/// Returns the causes of these agents.
///
/// # Errors
/// Returns an error if two causes have the same name.
pub fn catalogue_of(agents: &[AgentProfile]) -> PortResult<Catalogue> {
    Catalogue::new(agents.iter().map(|agent| (agent.kind, agent.causes)))
}

/// Returns the runbooks of these agents, parsed and sorted by id.
///
/// # Errors
/// Returns an error if a runbook is invalid, or is about a cause that none of the agents has.
pub fn documents_of(agents: &[AgentProfile]) -> PortResult<Vec<Document>> {
    let catalogue = catalogue_of(agents)?;
    let mut runbooks: Vec<_> = agents.iter().flat_map(|agent| agent.runbooks).collect();
    runbooks.sort_by_key(|runbook| runbook.id);
    runbooks
        .into_iter()
        .map(|runbook| parse_document(&catalogue, runbook.id, runbook.text))
        .collect::<Result<_, _>>()
        .map_err(|error| PortError::refused("knowledge base", error.to_string()))
}

impl AgentProfile {
    /// Returns the manifest that an operator registers with the coordinator.
    #[must_use]
    pub fn manifest(&self) -> AgentManifest {
        let kinds = self.checks.iter().flat_map(|check| check.kinds);
        let kinds = kinds.chain(self.adviser.iter().flat_map(|adviser| adviser.kinds));
        let kinds = kinds.chain(self.planner.iter().flat_map(|planner| planner.kinds));
        let causes = self.causes.iter();
        let checks = self.checks.iter().map(|check| check.name);
        let usage_checks = self.usage_checks.iter().map(|check| check.name);
        AgentManifest {
            inputs: kinds.map(|kind| kind.as_str().to_owned()).collect(),
            causes: causes.map(|c| (c.cause, c.remedies.to_vec())).collect(),
            mitigations: self.mitigations.iter().copied().collect(),
            checks: checks.chain(usage_checks).map(str::to_owned).collect(),
            runbooks: self.runbooks.iter().map(|r| r.id.to_owned()).collect(),
            rules: self.rules.to_owned(),
            settings: self.settings.to_vec(),
            ..AgentManifest::new(self.kind, self.priority)
        }
    }

    /// Returns an engine that weighs this agent's causes, and searches its runbooks by keywords.
    ///
    /// # Errors
    /// Returns an error if a runbook is invalid, or two causes or runbooks have the same name.
    pub fn engine(&self, settings: EngineSettings) -> PortResult<EvidenceEngine> {
        let agents = std::slice::from_ref(self);
        let retriever = Arc::new(Retriever::new(documents_of(agents)?, None)?);
        Ok(EvidenceEngine::new(
            catalogue_of(agents)?,
            retriever,
            settings,
        ))
    }
}
