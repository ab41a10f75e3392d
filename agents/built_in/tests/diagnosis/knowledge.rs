use super::*;
use picket_core::action::RemediationKind;
use picket_core::knowledge::Document;
use picket_core::ports::{Embedder, Embedding, PortError, PortResult};
use picket_diagnosis::embed_hash::HashEmbedder;
use std::collections::BTreeSet;

/// Queries that an operator might type for each cause.
const OPERATOR_QUERIES: [(&str, Cause); 15] = [
    (
        "container OOMKilled, working set on a plateau at the memory limit",
        Cause::MemoryLimitTooLow,
    ),
    ("exit code 137 killed for memory", Cause::MemoryLimitTooLow),
    (
        "memory rises steadily without load and is never given back",
        Cause::MemoryLeak,
    ),
    (
        "errors right after a rollout of a new revision",
        Cause::BadDeployment,
    ),
    (
        "pods of the new version wait in CrashLoopBackOff",
        Cause::CrashLoop,
    ),
    (
        "far more requests per second than usual, CPU at its limit",
        Cause::LoadSurge,
    ),
    (
        "requests hang, CPU low, connection pool used up",
        Cause::StuckProcess,
    ),
    (
        "volume nearly full, no space left on device",
        Cause::DiskFilling,
    ),
    ("TLS certificate ends soon", Cause::CertificateExpiring),
    (
        "waiting for a slow callee that many services call",
        Cause::SlowDependency,
    ),
    ("requests far above use, rightsizing", Cause::OverRequested),
    ("service without traffic costs money", Cause::IdleService),
    (
        "scaled to zero and called again, callers get errors",
        Cause::ScaledToZero,
    ),
    (
        "falco shell in a container, intruder",
        Cause::SuspiciousWorkload,
    ),
    (
        "outbound connection to a mining pool",
        Cause::SuspiciousWorkload,
    ),
];

#[test]
fn built_in_documents_parse_and_split_at_headings() {
    let documents = built_in_documents();
    assert!(documents.len() >= 25, "{}", documents.len());
    for document in &documents {
        for heading in [
            "## Symptoms",
            "## Diagnosis",
            "## Remedy",
            "## Verification",
            "## Rollback / escalation",
        ] {
            assert!(
                document.text.contains(heading),
                "{} has no `{heading}`",
                document.id
            );
        }
        for kind in &document.remedies {
            let cause = document
                .cause
                .unwrap_or_else(|| panic!("{} has a remedy without a cause", document.id));
            let profile = picket_built_in_agents::built_in_catalogue().get(cause);
            assert!(
                profile.unwrap().remedies.contains(kind),
                "{}: {kind} is no remedy for {cause}",
                document.id
            );
        }
        assert_eq!(RETRIEVER.get(&document.id), Some(document));
    }
    assert!(
        documents
            .iter()
            .filter(|d| d.cause.is_none() && d.text.contains("page a human"))
            .count()
            >= 4
    );
    assert_eq!(RETRIEVER.get(&"nothing".into()), None);
}

#[test]
fn every_cause_and_every_remedy_has_a_runbook() {
    let documents = built_in_documents();
    for cause in Cause::ALL {
        assert!(
            documents.iter().any(|d| d.cause == Some(cause)),
            "no document covers {cause}"
        );
        for remedy in cause.remedies() {
            assert!(
                documents
                    .iter()
                    .any(|d| d.cause == Some(cause) && d.remedies.contains(remedy)),
                "no runbook supports {remedy} for {cause}"
            );
        }
    }
    for kind in RemediationKind::ALL {
        assert!(
            documents.iter().any(|d| d.remedies.contains(&kind)),
            "no runbook supports {kind}"
        );
    }
}

#[test]
fn binary_includes_every_runbook_file() {
    for agent in picket_built_in_agents::built_in_profiles() {
        let folder = format!("{}/../{}/runbooks", env!("CARGO_MANIFEST_DIR"), agent.kind);
        let mut files: Vec<_> = std::fs::read_dir(&folder)
            .unwrap()
            .map(|e| e.unwrap().path())
            .map(|p| p.file_stem().unwrap().to_string_lossy().into_owned())
            .collect();
        files.sort();
        let mut embedded: Vec<_> = agent.runbooks.iter().map(|runbook| runbook.id).collect();
        embedded.sort_unstable();
        assert_eq!(
            files, embedded,
            "the files in {folder} must match the agent's list"
        );
    }
}

#[test]
fn the_right_runbook_is_found_for_every_cause() {
    let hashed = Retriever::new(built_in_documents(), Some(Arc::new(HashEmbedder))).unwrap();
    for retriever in [&**RETRIEVER, &hashed] {
        for (query, cause) in OPERATOR_QUERIES {
            let found = retriever.search(query, 3).unwrap();
            assert_eq!(found[0].cause, Some(cause), "{query}: {found:#?}");
            assert!(
                found.windows(2).all(|pair| pair[0].score >= pair[1].score),
                "results must be sorted by descending score"
            );
            let documents: BTreeSet<_> = retriever
                .search(query, 5)
                .unwrap()
                .into_iter()
                .map(|p| p.document)
                .collect();
            assert!(
                documents.len() >= 3,
                "{query}: the results must span at least three documents: {documents:?}"
            );
        }
    }
}

#[test]
fn retriever_handles_empty_oversized_and_duplicate_input() {
    assert!(RETRIEVER.search("  ", 3).unwrap().is_empty());
    assert!(RETRIEVER.search("memory", 0).unwrap().is_empty());
    let long_query = "memory ".repeat(100_000);
    assert_eq!(RETRIEVER.search(&long_query, 3).unwrap().len(), 3);
    let empty = Retriever::new(Vec::new(), None).unwrap();
    assert!(empty.search("memory", 3).unwrap().is_empty());
    let twice = Document {
        id: "a".into(),
        title: "A".into(),
        cause: None,
        remedies: Vec::new(),
        text: "text".into(),
    };
    assert!(
        matches!(Retriever::new(vec![twice.clone(), twice], None), Err(PortError::Refused { why, .. }) if why.contains("two documents"))
    );
}

/// An embedder that fails after the documents were embedded.
struct FailingEmbedder;

impl Embedder for FailingEmbedder {
    fn embed_tokens(&self, texts: &[String]) -> PortResult<Vec<Embedding>> {
        if texts.len() == 1 {
            return Err(PortError::Unavailable {
                what: "embedder".into(),
                why: "gone".into(),
            });
        }
        HashEmbedder.embed_tokens(texts)
    }

    fn dimension(&self) -> usize {
        HashEmbedder::DIMENSION
    }
}

#[test]
fn propagates_embedder_error() {
    let retriever = Retriever::new(built_in_documents(), Some(Arc::new(FailingEmbedder))).unwrap();
    assert!(matches!(
        retriever.search("memory", 3),
        Err(PortError::Unavailable { .. })
    ));
}

/// The words of many simultaneous symptoms must not outweigh those of the cause.
#[test]
fn finds_runbook_despite_many_symptoms() {
    use Symptom as S;
    let more = [
        S::LatencyHigh,
        S::ErrorLogsHigh,
        S::CpuHigh,
        S::TrafficHigh,
        S::ConnectionsSaturated,
        S::DependencyErrorsHigh,
    ];
    let mut named = 0;
    for chosen in 0..1_u32 << more.len() {
        let mut scene = super::structure::bad_deployment_scene();
        for (place, symptom) in more
            .iter()
            .enumerate()
            .filter(|(place, _)| chosen & (1 << place) != 0)
        {
            scene = scene.with_symptom("pricing", *symptom, 61 + place as i64);
        }
        match scene.diagnose().verdict {
            Verdict::Abstained {
                why: Abstention::Contradicted { why },
            } => assert!(!why.contains("runbook"), "{chosen:b}: {why}"),
            verdict if matches!(verdict.certain_cause(), Some((Cause::BadDeployment, _))) => {
                assert!(verdict.remedy().is_some(), "{chosen:b}");
                named += 1;
            }
            _ => {}
        }
    }
    assert!(named > 16, "{named}");
}

#[test]
fn cites_post_mortem_and_rejects_repeated_failure() {
    use picket_core::post_mortem::PostMortem;
    let mut scene = super::causes::low_memory_limit_scene();
    let plain = scene.diagnose();
    let Verdict::Cause {
        cause,
        service,
        action: Some(action),
    } = plain.verdict.clone()
    else {
        panic!("{}", plain.sentence)
    };
    let mut with = |recovered: bool, failures_in_a_row: u32, age_ms: i64| {
        let one = PostMortem {
            service: service.clone(),
            cause,
            remedy: action.kind(),
            incident: "inc-7".into(),
            at: scene.context.now.plus_ms(-age_ms),
            recovered,
            outcome: "killed again after 90 s".into(),
            times: 3,
            failures_in_a_row,
        };
        scene.context.post_mortems = Arc::new(vec![one]);
        scene.diagnose()
    };
    let helped = with(true, 0, 3_600_000);
    assert_eq!(helped.verdict, plain.verdict);
    assert!(
        helped
            .evidence
            .iter()
            .any(|e| e.text.starts_with("post-mortem of inc-7") && e.text.contains("helped")),
        "{:#?}",
        helped.evidence
    );
    assert_eq!(
        with(false, 1, 3_600_000).verdict,
        plain.verdict,
        "a single failure of the remedy must not change the verdict"
    );
    let barred = with(false, 2, 3_600_000);
    let Verdict::Abstained {
        why: Abstention::Contradicted { why },
    } = barred.verdict
    else {
        panic!("{}", barred.sentence)
    };
    assert!(
        why.contains("did not help") && why.contains("inc-7"),
        "{why}"
    );
    assert_eq!(
        with(false, 2, 2 * 86_400_000).verdict,
        plain.verdict,
        "failures from two days ago must not change the verdict"
    );
}
