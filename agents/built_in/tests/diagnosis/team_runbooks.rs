use super::*;
use picket_core::action::RemediationKind;
use picket_diagnosis::document::DOCUMENT_MAX_BYTES;
use picket_diagnosis::team::RunbookParseError::{Empty, TooLong};
use picket_diagnosis::team::{FoundPassage, QuantisedVector, TeamLibrary};

/// Returns the same passages for each query.
pub(super) struct FixedResultLibrary(pub Vec<FoundPassage>);

impl TeamLibrary for FixedResultLibrary {
    fn find(&self, _: &str, _: Option<&QuantisedVector>) -> Vec<FoundPassage> {
        self.0.clone()
    }
}

pub(super) fn passages_of_runbook(name: &str, text: &str) -> Vec<FoundPassage> {
    let read = parse_team_runbook(name, text).unwrap();
    let found = |passage| FoundPassage {
        document: format!("team/{name}").into(),
        title: read.title.clone(),
        passage,
    };
    read.passages.into_iter().map(found).collect()
}

fn headings_and_texts(runbook: &ParsedRunbook) -> Vec<(&str, &str)> {
    let passages = runbook.passages.iter();
    passages.map(|p| (&*p.heading, &*p.text)).collect()
}

const REFUNDS_RUNBOOK: &str = "---\ntitle: 'Payments: work left over'\nlayout: manual_layout\n---\n\n* **`unsettled refunds`**\n  * Refunds wait \
                       longer than their [time limit](/limits.html).\n\nLook at [Sentry] first.\n";

#[test]
fn parses_runbooks_in_common_markdown_styles() {
    let payments = parse_team_runbook("payments-work-left", REFUNDS_RUNBOOK).unwrap();
    assert_eq!(
        (payments.title.as_str(), payments.passages.len()),
        ("Payments: work left over", 1)
    );
    assert!(
        payments.passages[0]
            .text
            .starts_with("* **`unsettled refunds`**")
            && payments.passages[0].cause.is_none()
    );

    let text = "<h1 align=\"center\">Søk &amp; indeks</h1>\n<!-- draft\n# not a heading -->\n{{< hint >}}\nNår <pod-name> stopper.<br/>\n\n\
                Tiltak\n------\n```sh\n# <b>code</b> &amp; more\n```\n";
    let search = parse_team_runbook("search", text).unwrap();
    assert_eq!(search.title, "Søk & indeks");

    assert_eq!(
        headings_and_texts(&search),
        [
            ("Søk & indeks", "Når <pod-name> stopper."),
            ("Tiltak", "```sh\n# <b>code</b> &amp; more\n```")
        ]
    );

    let parse = |name, text| parse_team_runbook(name, text).unwrap();
    assert_eq!(parse("on-call_notes", "Call Ann.").title, "on call notes");
    let rule = parse("rule", "---\nNo end, so this is a rule.");
    assert_eq!(rule.passages.len(), 1);
    let hugo = parse("hugo", "+++\ntitle = \"Queue\"\n+++\nDrain it.");
    assert_eq!(hugo.title, "Queue");
    let secrets = "Use password=hunter2-and-more.\n\n-----BEGIN PRIVATE KEY-----\nMIIEvQIBADANBgkq\nhkiG9w0BAQEFAASC\n-----END PRIVATE KEY-----\n";
    let secrets = &parse_team_runbook("secret", secrets).unwrap().passages[0].text;
    assert!(
        !secrets.contains("hunter2") && !secrets.contains("hkiG9w0B"),
        "{secrets}"
    );

    for (name, text, error) in [
        (
            "empty",
            "---\ntitle: x\n---\n# Only a heading\n".into(),
            Empty,
        ),
        ("long", "x".repeat(DOCUMENT_MAX_BYTES + 1), TooLong),
        ("sections", "# a\nb\n".repeat(500), TooLong),
    ] {
        assert_eq!(parse_team_runbook(name, &text), Err(error), "{name}");
    }
}

#[test]
fn causes_and_remedies_are_read_for_each_alert() {
    let text = "# Orders\n\n## OrdersCrashLooping\nRoll back with `kubectl rollout undo`.\n\n## OrdersOOMKilled\nIncrease the memory limit.\n";
    let passages = parse_team_runbook("orders", text).unwrap().passages;
    let supported: Vec<_> = passages
        .iter()
        .map(|p| (p.cause, p.remedies.as_slice()))
        .collect();
    let expected: [(_, &[_]); 2] = [
        (Some(Cause::CrashLoop), &[RemediationKind::Rollback]),
        (
            Some(Cause::MemoryLimitTooLow),
            &[RemediationKind::SetMemoryLimit],
        ),
    ];
    assert_eq!(supported, expected);
    // The front matter takes precedence over the text.
    let text =
        "---\ncause: memory_leak\nremedies: [rollout_restart]\n---\nIt crash loops. Roll back.\n";
    let passage = parse_team_runbook("leak", text).unwrap().passages.remove(0);
    assert_eq!(passage.cause, Some(Cause::MemoryLeak));
    assert_eq!(passage.remedies, [RemediationKind::RolloutRestart]);
}

#[test]
fn ranks_team_runbook_among_built_in_runbooks() {
    let embedder = || Arc::new(picket_diagnosis::embed_hash::HashEmbedder);
    for retriever in [
        Retriever::new(built_in_documents(), None),
        Retriever::new(built_in_documents(), Some(embedder())),
    ] {
        let library = FixedResultLibrary(passages_of_runbook("refunds", REFUNDS_RUNBOOK));
        let retriever = retriever.unwrap().with_team_library(Arc::new(library));
        let best = retriever
            .search("refunds wait longer than their time limit", 3)
            .unwrap();
        assert_eq!(
            (best[0].document.as_str(), best[0].title.as_str()),
            ("team/refunds", "Payments: work left over")
        );
        let query = "a container was killed for memory, its memory limit is too low";
        let other = retriever.search(query, 5).unwrap();
        assert!(
            other
                .iter()
                .all(|passage| passage.document.as_str() != "team/refunds"),
            "{other:?}"
        );
    }
}

#[test]
fn code_block_stays_whole_with_either_fence() {
    for fence in ["```", "~~~"] {
        let steps = "# only on a replica\ndbctl vacuum <!-- table -->\n\n".repeat(40);
        let block = format!("{fence}sh\n{steps}dbctl status\n{fence}");
        let text = format!("## Free space\n\n{block}\n\n## Escalate\n\nCall Ann.\n");
        let runbook = parse_team_runbook("disk", &text).unwrap();

        assert_eq!(runbook.title, "disk");
        assert_eq!(
            headings_and_texts(&runbook),
            [("Free space", block.as_str()), ("Escalate", "Call Ann.")]
        );
    }
}
