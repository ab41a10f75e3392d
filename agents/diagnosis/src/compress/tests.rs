use super::unit::{UnitKind, split_into_units};
use super::*;
use crate::literal::{is_number, split_words};
use proptest::prelude::*;

const RUNBOOK: &str = "# Volume fills up

## Meaning

A volume has less than 10% of its space left. Writes will fail soon, e.g. those of a database.

## Diagnosis

See which claim it is:

```shell
$ kubectl get pvc -n shop

$ kubectl exec -n shop db-0 -- df -h /data
```

The team has a channel for questions. Everybody is welcome there.

## Mitigation

1. Delete old snapshots
   and write-ahead logs.
2. Grow the claim with `kubectl patch pvc data-db-0` to 20Gi.

| size | price |
| 20Gi | $4 |
";

fn units_with_kinds(text: &str) -> Vec<(UnitKind, &str)> {
    split_into_units(text)
        .into_iter()
        .map(|unit| (unit.kind, &text[unit.range]))
        .collect()
}

#[test]
fn splits_markdown_into_units() {
    let found = units_with_kinds(RUNBOOK);
    let expected = [
        (UnitKind::Heading, "# Volume fills up"),
        (UnitKind::Heading, "## Meaning"),
        (
            UnitKind::Sentence,
            "A volume has less than 10% of its space left.",
        ),
        (
            UnitKind::Sentence,
            "Writes will fail soon, e.g. those of a database.",
        ),
        (UnitKind::Heading, "## Diagnosis"),
        (UnitKind::Sentence, "See which claim it is:"),
        (
            UnitKind::Code,
            "```shell\n$ kubectl get pvc -n shop\n\n$ kubectl exec -n shop db-0 -- df -h /data\n```",
        ),
        (UnitKind::Sentence, "The team has a channel for questions."),
        (UnitKind::Sentence, "Everybody is welcome there."),
        (UnitKind::Heading, "## Mitigation"),
        (
            UnitKind::Line,
            "1. Delete old snapshots\n   and write-ahead logs.",
        ),
        (
            UnitKind::Line,
            "2. Grow the claim with `kubectl patch pvc data-db-0` to 20Gi.",
        ),
        (UnitKind::Line, "| size | price |"),
        (UnitKind::Line, "| 20Gi | $4 |"),
    ];
    assert_eq!(found, expected);
    assert_eq!(
        units_with_kinds("Run this:\n\n    oc get nodes\n\n    oc adm top\nThen wait.")[1],
        (UnitKind::Code, "    oc get nodes\n\n    oc adm top")
    );
    assert_eq!(
        units_with_kinds("```\nnever closed. And more")[0],
        (UnitKind::Code, "```\nnever closed. And more")
    );
    assert_eq!(
        units_with_kinds("Use `a. B` here. It is v1.2 of i.e. Kube.").len(),
        2
    );
}

#[test]
fn keeps_text_that_fits() {
    let whole = compress("volume", &[RUNBOOK, ""], 10_000, &estimate_token_count);
    assert_eq!(
        (whole.texts, whole.tokens_after),
        (vec![RUNBOOK.to_owned(), String::new()], whole.tokens_before)
    );
    assert!(
        (compress("q", &[], 5, &estimate_token_count).remaining_token_share() - 1.0).abs()
            < f64::EPSILON
    );
}

#[test]
fn keeps_relevant_sentences_and_commands() {
    let asked = compress(
        "which claim of the volume is it",
        &[RUNBOOK],
        85,
        &estimate_token_count,
    );
    let text = &asked.texts[0];
    assert!(
        asked.tokens_after <= 85 && asked.remaining_token_share() < 0.6,
        "{asked:?}"
    );
    assert!(
        text.contains(
            "See which claim it is:\n\n```shell\n$ kubectl get pvc -n shop\n\n$ kubectl exec"
        ),
        "{text}"
    );
    assert!(
        text.contains("less than 10% of its space")
            && !text.contains("channel")
            && !text.contains("welcome"),
        "{text}"
    );
    let asked = compress("how to grow a claim", &[RUNBOOK], 30, &estimate_token_count);
    assert!(
        asked.texts[0].contains("2. Grow the claim with `kubectl patch pvc data-db-0` to 20Gi."),
        "{asked:?}"
    );
}

#[test]
fn a_code_block_that_does_not_fit_is_left_out_whole() {
    for budget in 0..60 {
        let kept = compress("kubectl get pvc", &[RUNBOOK], budget, &estimate_token_count);
        assert!(kept.tokens_after <= budget);
        assert_eq!(
            kept.texts[0].contains("kubectl get pvc"),
            kept.texts[0].contains("df -h /data\n```"),
            "{kept:?}"
        );
    }
}

#[test]
fn shared_token_budget_prefers_higher_ranked_text() {
    let text = "The queue is long. Nobody reads it.";
    let kept = compress("queue", &[text, text, text], 6, &estimate_token_count);
    assert_eq!(kept.texts, ["The queue is long.", "", ""]);
}

#[test]
fn changes_only_passage_text() {
    let passage = Passage {
        document: "disk".into(),
        title: "Volume fills up".to_owned(),
        heading: "Meaning".to_owned(),
        text: RUNBOOK.to_owned(),
        score: 2.0,
        cause: Some(picket_core::cause::Cause::DiskFilling),
        remedies: vec![picket_core::action::RemediationKind::ExpandVolume],
    };
    let mut passages = [passage.clone()];
    let ratio = Compressor {
        target_tokens: 40,
        count: Arc::new(estimate_token_count),
        information: None,
    }
    .shorten("snapshots", &mut passages);
    assert!(
        ratio > 0.0 && ratio < 0.4 && estimate_token_count(&passages[0].text) <= 40,
        "{ratio}"
    );
    assert_eq!(
        Passage {
            text: RUNBOOK.to_owned(),
            ..passages[0].clone()
        },
        passage
    );
}

fn without_short_words(text: &str, budget: usize) -> String {
    let length = |word: &str| word.len() as f32;
    words::drop_words_to_budget(&[text], budget, &estimate_token_count, &length).remove(0)
}

#[test]
fn drops_the_least_informative_words_but_no_command_number_name_or_negation() {
    let text = "Please do not stop the Ceph pod db-0 for 5 minutes. Then run `df -h on it` twice. \
                Try kubectl get pods\n\n```\nls a b\n```";
    let all = estimate_token_count(text);
    let shorter = without_short_words(text, all - 3);
    assert!(
        shorter.starts_with("Please not stop the Ceph pod db-0 for 5 minutes.\nThen `df"),
        "{shorter}"
    );
    let protected =
        "not stop Ceph db-0 5 minutes.\n`df -h on it`\nkubectl get pods\n```\nls a b\n```";
    let least = estimate_token_count(protected);
    assert_eq!(without_short_words(text, least), protected);
    assert_eq!(
        without_short_words(text, least - 1),
        protected.split_once("\n```").unwrap().0
    );
}

/// A tokenizer that adds two tokens to each text, so that its counts are not additive.
fn tokens_with_overhead(text: &str) -> usize {
    estimate_token_count(text) + 2
}

fn arbitrary_markdown() -> impl Strategy<Value = String> {
    let piece = prop_oneof![
        "[A-Z][a-z]{1,8}( [a-z]{1,8}| [0-9]{1,3}%| `[a-z]{1,5} -[a-z]`){0,6}[.!?] ",
        "\n\n## [A-Z][a-z]{1,8}\n\n",
        "\n\n```\n[a-z ]{1,20}\n\n[a-z -]{1,20}\n```\n",
        "\n- [a-z]{1,8}( [a-z0-9]{1,8}){0,5}\n",
        "\n\n    [a-z]{1,8} [a-z]{1,8}\n",
        "[ \\n#`|.~*0-9a-zé🦀-]{0,12}",
    ];
    prop::collection::vec(piece, 0..25).prop_map(|pieces| pieces.concat())
}

proptest! {
    #[test]
    fn output_is_bounded_verbatim_and_deterministic(
        texts in prop::collection::vec(arbitrary_markdown(), 0..4),
        query in "[a-z]{0,6}( [a-z0-9]{1,6}){0,4}",
        budget in 0..120_usize,
    ) {
        let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
        for count in [estimate_token_count, tokens_with_overhead] {
            let kept = compress(&query, &texts, budget, &count);
            prop_assert!(kept.tokens_after <= budget && kept.remaining_token_share() <= 1.0);
            prop_assert_eq!(&compress(&query, &texts, budget, &count), &kept);
            prop_assert_eq!(kept.texts.len(), texts.len());
            for (kept, whole) in kept.texts.iter().zip(&texts) {
                // The sentences and blocks that were kept must appear verbatim and in the same
                // order in the original text, including numbers and commands.
                let mut left = whole.chars().filter(|c| !c.is_whitespace());
                prop_assert!(kept.chars().filter(|c| !c.is_whitespace()).all(|c| left.any(|l| l == c)), "{:?} of {:?}", kept, whole);
                let numbers: Vec<_> = split_words(whole).filter(|w| is_number(w)).collect();
                prop_assert!(split_words(kept).filter(|w| is_number(w)).all(|n| numbers.contains(&n)), "{:?} of {:?}", kept, whole);
            }
        }
    }

    #[test]
    fn dropping_words_meets_the_budget(text in arbitrary_markdown(), budget in 0..120_usize) {
        prop_assert!(estimate_token_count(&without_short_words(&text, budget)) <= budget);
    }

    #[test]
    fn splitting_markdown_drops_only_white_space(text in arbitrary_markdown()) {
        let mut end = 0;
        for unit in split_into_units(&text) {
            prop_assert!(unit.range.start >= end && text[end..unit.range.start].trim().is_empty(), "{:?} in {:?}", unit, text);
            end = unit.range.end;
        }
        prop_assert!(text[end..].trim().is_empty());
    }
}
