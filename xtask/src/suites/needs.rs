//! Says which tests need more than Rust, and decides which of them a machine must leave out.

use Need::{
    Alertmanager, Chromium, Etcd, Git, Iproute, Model, Nats, Node, NodeExporter, Postgres,
    Prometheus, Python, Redis, Root, Sshd, SystemPostgres,
};
use anyhow::{Result, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Something that a test needs, and that a machine may lack.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    Root,
    Nats,
    Etcd,
    Redis,
    Prometheus,
    NodeExporter,
    Alertmanager,
    /// Any PostgreSQL with pgvector, including the copy that the set-up installs without root.
    Postgres,
    /// The system's PostgreSQL, which has TLS.
    SystemPostgres,
    Git,
    Sshd,
    Chromium,
    Node,
    Python,
    Iproute,
    Model,
}

pub type Missing = BTreeSet<Need>;

impl Need {
    /// Returns what to get, with Debian's names for packages.
    const fn name(self) -> &'static str {
        match self {
            Root => "root on Linux",
            Nats => "nats-server",
            Etcd => "etcd-server",
            Redis => "redis-server",
            Prometheus => "prometheus",
            NodeExporter => "prometheus-node-exporter",
            Alertmanager => "prometheus-alertmanager",
            Postgres => "PostgreSQL with pgvector",
            SystemPostgres => "postgresql",
            Git => "git",
            Sshd => "openssh-server",
            Chromium => "chromium",
            Node => "nodejs with npm",
            Python => "python3-venv",
            Iproute => "iproute2",
            Model => "the embedding model",
        }
    }
}

pub fn names<'a>(needs: impl IntoIterator<Item = &'a Need>) -> String {
    Vec::from_iter(needs.into_iter().map(|need| need.name())).join(", ")
}

/// Some tests of a program, and what they need. Each word of the text is the beginning of a test's
/// name. `*` stands for all tests, and a word after `!` makes an exception.
type Rule = (&'static str, &'static [Need]);

/// The rules for each test program. Helm and Kustomize are not listed: they install without root,
/// and no unit test uses them.
const RULES: &[(&str, &[Rule])] = &[
    (
        "dashboard/chatops/tests/chatops/main.rs",
        &[(
            "answers::annotates_once answers::replies_in_alert answers::silences_only silence_button::",
            &[Alertmanager],
        )],
    ),
    (
        "dashboard/server/tests/browser.rs",
        &[("*", &[Chromium, Node])],
    ),
    (
        "dashboard/sign_in/tests/sign_in/main.rs",
        &[("oidc:: confirmation::providers_user", &[Node])],
    ),
    (
        "shared/adapters/etcd/src/lib.rs",
        &[("* !tests::rejects_invalid !tests::times_out", &[Etcd])],
    ),
    (
        "shared/adapters/nats/src/lib.rs",
        &[("tests:: wake:: !tests::connect_fails", &[Nats])],
    ),
    (
        "shared/adapters/otlp/src/lib.rs",
        &[(
            "tests::remote_write::receives_node_disks",
            &[Prometheus, NodeExporter],
        )],
    ),
    (
        "shared/adapters/prometheus/src/lib.rs",
        &[(
            "tests::program:: tests::usage::imports_a_history tests::usage::reads_what_pods",
            &[Prometheus],
        )],
    ),
    (
        "shared/adapters/redis/src/lib.rs",
        &[("* !tests::rejects_invalid", &[Redis])],
    ),
    (
        "shared/cluster/clouds/tests/aws/main.rs",
        &[("*", &[Python])],
    ),
    (
        "shared/cluster/gitops/src/lib.rs",
        &[("git::access::", &[Git])],
    ),
    (
        "shared/cluster/gitops/tests/gitops/main.rs",
        &[
            ("*", &[Git]),
            ("ssh:: claims::ignores_unsigned_trailers", &[Sshd]),
        ],
    ),
    (
        "shared/embedding/src/lib.rs",
        &[(
            "embedder::tests::follows token_count::tests::counts_long word_rater::",
            &[Model],
        )],
    ),
    (
        "shared/flows/tests/kernel/main.rs",
        &[("*", &[Root, Iproute])],
    ),
    (
        "shared/store/src/lib.rs",
        &[
            (
                "tests::postgresql_ tests::postgres::separate_database tests::copy::a_copy_has \
             tests::faults::postgresql_ tests::faults::journals_batches tests::owner::buffers_records",
                &[Postgres],
            ),
            ("tests::tls_verifies_host_name", &[SystemPostgres]),
        ],
    ),
    (
        "src/lib.rs",
        &[("commands::model::download::tests::replaces", &[Model])],
    ),
    (
        "tests/architecture/main.rs",
        &[("links:: !links::missing_heading", &[Git])],
    ),
    // Without these, the test would pass although it has cut no link.
    ("tests/chaos/tests/chaos.rs", &[("*", &[Root, Iproute])]),
    ("tests/mesh/main.rs", MESH_RULES),
    ("tests/otlp_sdk.rs", &[("*", &[Nats, Python])]),
];

const MESH_RULES: &[Rule] = &[
    (
        "alertmanager:: browser:: chart::nats_and commands::replays_ dashboard_files:: demo:: \
         gateways:: joining:: kill_nine:: login::command_line notifier:: own_agent:: prometheus:: \
         reference::assist reference::observe replay:: runbooks:: sdk:: silence:: store:: \
         tutorials:: up:: upgrade::",
        &[Nats],
    ),
    ("alertmanager::", &[Alertmanager]),
    ("browser::", &[Chromium, Node]),
    ("chart::nats_and prometheus::", &[Prometheus]),
    ("login::command_line", &[Python]),
    (
        "reference::assist reference::observe runbooks::",
        &[Postgres, Redis],
    ),
    ("runbooks::manages", &[Git]),
    ("savings::advice", &[Prometheus, Python]),
    ("sdk::", &[Node, Python]),
    ("store::fills_and_uses_postgresql", &[Postgres]),
];

pub fn rules_of(source: &str) -> &'static [Rule] {
    let found = RULES.iter().find(|(listed, _)| *listed == source);
    found.map_or(&[], |(_, rules)| rules)
}

/// Returns everything that some test needs.
pub fn all() -> Missing {
    let rules = RULES.iter().flat_map(|(_, rules)| *rules);
    rules.flat_map(|(_, needs)| *needs).copied().collect()
}

/// Returns the tests that cannot run, each with what it lacks.
///
/// # Errors
/// Returns an error if a word of a rule matches no test, so that the rules cannot go stale.
pub fn decide<'a>(
    rules: &[Rule],
    tests: &'a [String],
    missing: &Missing,
) -> Result<BTreeMap<&'a str, Missing>> {
    let mut left_out = BTreeMap::<_, Missing>::new();
    for (words, needs) in rules {
        for word in words.split(' ').map(|word| word.trim_start_matches('!')) {
            ensure!(
                word == "*" || tests.iter().any(|test| test.starts_with(word)),
                "no test begins with `{word}`; correct xtask/src/suites/needs.rs"
            );
        }
        for test in tests.iter().filter(|test| selects(words, test)) {
            for need in needs.iter().filter(|need| missing.contains(need)) {
                left_out.entry(test.as_str()).or_default().insert(*need);
            }
        }
    }
    Ok(left_out)
}

fn selects(words: &str, test: &str) -> bool {
    let matches = |word: &str| word == "*" || test.starts_with(word);
    let mut exceptions = words.split(' ').filter_map(|word| word.strip_prefix('!'));
    words.split(' ').any(matches) && !exceptions.any(matches)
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

    const SAMPLE: &[Rule] = &[("* !plain", &[Nats]), ("page::", &[Chromium, Node])];

    #[test]
    fn leaves_out_only_the_tests_that_lack_something() {
        let tests = ["plain", "bus::sends", "page::opens"].map(str::to_owned);
        let without = |needs: &[Need]| {
            let missing = needs.iter().copied().collect();
            let left_out = decide(SAMPLE, &tests, &missing).unwrap().into_iter();
            Vec::from_iter(left_out.map(|(test, lacks)| format!("{test}: {}", names(&lacks))))
        };
        assert!(without(&[]).is_empty() && without(&[Root]).is_empty());
        assert_eq!(without(&[Chromium]), ["page::opens: chromium"]);
        assert_eq!(
            without(&[Nats, Chromium]),
            [
                "bus::sends: nats-server",
                "page::opens: nats-server, chromium"
            ]
        );
    }

    #[test]
    fn a_rule_for_a_renamed_test_fails_even_if_nothing_is_missing() {
        let tests = ["plain", "view::opens"].map(str::to_owned);
        let error = decide(SAMPLE, &tests, &Missing::new()).unwrap_err();
        assert!(error.to_string().contains("`page::`"), "{error}");
    }

    #[test]
    fn listed_programs_exist() {
        for (source, _) in RULES {
            assert!(crate::cargo::workspace().join(source).exists(), "{source}");
        }
    }
}
