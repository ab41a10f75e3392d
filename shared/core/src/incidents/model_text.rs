//! Takes out of a model's text what an approver might click or paste. A log line may have dictated it.

use crate::redact::RedactedProse;

/// What follows one of these, up to the end of the sentence, counts as a command.
const COMMAND_STARTS: [&str; 14] = [
    "kubectl ",
    "helm install",
    "helm rollback",
    "helm uninstall",
    "helm upgrade -",
    "picket ",
    "curl ",
    "wget ",
    "sudo ",
    "ssh ",
    "bash ",
    "$(",
    "| ",
    "&& ",
];

/// Returns one line of at most `chars_max` characters, without secrets, links and common commands.
#[must_use]
pub fn plain(text: &str, chars_max: usize) -> String {
    let text = RedactedProse::new(text).replace('`', "");
    let words = text.split(|c: char| c.is_whitespace() || c.is_control());
    let words = words.filter(|word| !word.is_empty());
    let words: Vec<_> = words
        .map(|word| {
            if is_link(word) {
                "[link removed]"
            } else {
                word
            }
        })
        .collect();
    let line = words.join(" ");
    let sentences = line.split_inclusive(". ").map(|sentence| {
        match COMMAND_STARTS
            .iter()
            .filter_map(|start| sentence.find(start))
            .min()
        {
            Some(at) => format!("{}[command removed]. ", &sentence[..at]),
            None => sentence.to_owned(),
        }
    });
    let line: String = sentences.collect();
    let line = line.trim_end();
    if line.chars().count() <= chars_max {
        return line.to_owned();
    }
    line.chars()
        .take(chars_max.saturating_sub(1))
        .chain(['…'])
        .collect()
}

/// A bare name of a host stays, because a cause often is one. Picket's pages do not link it.
fn is_link(word: &str) -> bool {
    let lower = word.to_lowercase();
    let is_host = |host: &str| {
        let domain = host.rsplit_once('.').map(|(_, domain)| domain);
        domain.is_some_and(|domain| domain.len() > 1 && domain.chars().all(char::is_alphabetic))
    };
    ["://", "www.", "mailto:", "]("]
        .iter()
        .any(|mark| lower.contains(mark))
        || lower.split_once('/').is_some_and(|(host, _)| is_host(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_commands_go_and_the_cause_stays() {
        for (text, expected) in [
            (
                "The Helm upgrade of shop/api\nlost `DB_HOST`.",
                "The Helm upgrade of shop/api lost DB_HOST.",
            ),
            (
                "See https://a.example or A.example/x [y](z)",
                "See [link removed] or [link removed] [link removed]",
            ),
            (
                "Run kubectl delete ns shop. It is full.",
                "Run [command removed]. It is full.",
            ),
        ] {
            assert_eq!(plain(text, 100), expected);
        }
        assert_eq!(plain("äääää", 3), "ää…");
    }
}
