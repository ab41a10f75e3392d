//! Decides which ignored tests run. A test that needs more than Rust says so in its attribute:
//! `#[ignore = "needs nats-server, chromium"]`.

use anyhow::{Result, anyhow};
use clap::ValueEnum;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Something that a test needs, and that a run may lack. Tests write it in kebab case.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Need {
    Linux,
    /// Root on Linux, with the right to create namespaces.
    Root,
    Apt,
    NatsServer,
    Etcd,
    Redis,
    Prometheus,
    NodeExporter,
    Alertmanager,
    /// Any PostgreSQL with pgvector, including the copy that the set-up installs without root.
    Pgvector,
    /// The system's PostgreSQL, which has TLS.
    Postgresql,
    Git,
    Sshd,
    Chromium,
    /// Node.js 26 or later, with npm.
    Node,
    Python,
    Iproute2,
    Xz,
    Openssl,
    Helm,
    Kustomize,
    #[value(name = "the model")]
    Model,
    /// The public data sets and the samples of stored formats, which a clone lacks.
    #[value(name = "PICKET_DATA")]
    Data,
    /// The test takes long, or draws a new seed.
    #[value(name = "--thorough")]
    Thorough,
}

pub type Missing = BTreeSet<Need>;

pub fn all() -> Missing {
    Need::value_variants().iter().copied().collect()
}

pub fn names(needs: &Missing) -> String {
    let values = needs.iter().filter_map(Need::to_possible_value);
    Vec::from_iter(values.map(|value| value.get_name().to_owned())).join(", ")
}

/// Returns what an ignored test lacks, or `None` if it runs only on request.
///
/// # Errors
/// Returns an error for an unknown need, so that a typo cannot switch a test off.
pub fn lacks(reason: &str, missing: &Missing) -> Result<Option<Missing>> {
    let Some(list) = reason.strip_prefix("needs ") else {
        return Ok(None);
    };
    let parse = |name| {
        Need::from_str(name, true).map_err(|_| anyhow!("`{name}` is none of: {}", names(&all())))
    };
    let needs: Missing = list.split(", ").map(parse).collect::<Result<_>>()?;
    Ok(Some(&needs & missing))
}

/// The tests and checks that a run has left out, by what they lack.
#[derive(Default)]
pub struct LeftOut(BTreeMap<Missing, Vec<String>>);

impl LeftOut {
    pub fn add(&mut self, name: String, lacks: Missing) {
        self.0.entry(lacks).or_default().push(name);
    }

    pub fn count(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (lacks, tests) in &self.0 {
            writeln!(f, "\nLeft out, because they need {}:", names(lacks))?;
            tests.iter().try_for_each(|test| writeln!(f, "  {test}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaves_out_only_the_tests_that_lack_something() {
        let missing = [Need::Chromium, Need::Root].into();
        let lacks = |reason| lacks(reason, &missing).unwrap().map(|found| names(&found));
        assert_eq!(lacks("needs nats-server, the model").unwrap(), "");
        assert_eq!(lacks("needs nats-server, chromium").unwrap(), "chromium");
        assert_eq!(lacks("a measurement"), None);
    }

    #[test]
    fn an_unknown_need_fails_even_if_nothing_is_missing() {
        let error = lacks("needs git, nats", &Missing::new()).unwrap_err();
        assert!(error.to_string().contains("`nats`"), "{error}");
    }
}
