//! Parses Falco's text format, `TIME: PRIORITY TEXT`. The text ends with details of the process as
//! `name=value` pairs.

use picket_core::time::Timestamp;

const PRIORITIES: [&str; 9] = [
    "Emergency",
    "Alert",
    "Critical",
    "Error",
    "Warning",
    "Notice",
    "Informational",
    "Info",
    "Debug",
];

/// Maps the names in rule outputs to Falco's field names.
const OUTPUT_NAME_TO_FIELD: [(&str, &str); 11] = [
    ("k8s.ns", "k8s.ns.name"),
    ("k8s_ns", "k8s.ns.name"),
    ("k8s_ns_name", "k8s.ns.name"),
    ("k8s.pod", "k8s.pod.name"),
    ("k8s_pod", "k8s.pod.name"),
    ("k8s_pod_name", "k8s.pod.name"),
    ("container_id", "container.id"),
    ("container", "container.id"),
    ("container_name", "container.name"),
    ("container_image_repository", "container.image.repository"),
    ("image", "container.image.repository"),
];

const PLACE_PREFIXES: [&str; 4] = ["k8s.", "k8smeta.", "ka.", "container."];

#[derive(Debug)]
pub(super) struct FalcoLine<'a> {
    /// `None` if the line has no date.
    pub(super) at: Option<Timestamp>,
    /// Whether the time has nine fractional digits, which distinguishes Falco from most other
    /// programs.
    pub(super) has_nanoseconds: bool,
    pub(super) priority: &'a str,
    pub(super) text: &'a str,
}

impl<'a> FalcoLine<'a> {
    pub(super) fn parse(line: &'a str) -> Option<Self> {
        let (time, rest) = line.trim().split_once(": ")?;
        let (priority, text) = rest.trim_start().split_once(' ')?;
        let clock = time.rsplit('T').next()?;
        let is_time = clock.len() >= 8
            && clock.starts_with(|c: char| c.is_ascii_digit())
            && clock.as_bytes().get(2) == Some(&b':');
        let fraction = clock.split('.').nth(1).unwrap_or_default();
        let nanoseconds = fraction.bytes().take_while(u8::is_ascii_digit).count() == 9;
        // Falco writes the zone as `+0000`.
        let at = Timestamp::parse(time).or_else(|| Timestamp::parse(time.strip_suffix("+0000")?));
        (is_time && PRIORITIES.contains(&priority)).then_some(Self {
            at,
            has_nanoseconds: nanoseconds,
            priority,
            text: text.trim(),
        })
    }

    /// Returns the message up to its `name=value` pairs. It serves as the rule name, which Falco's
    /// text format omits.
    pub(super) fn rule(&self) -> &'a str {
        let end = [self.text.find(" ("), self.text.find(" | ")]
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(self.text.len());
        self.text[..end].trim_end_matches('.')
    }

    /// Returns the `name=value` pairs that say where the event happened, with the names of Falco's
    /// JSON format. Any other pair may be a piece of a command line.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let pairs = self
            .text
            .split([' ', '(', ')', ','])
            .filter_map(|word| word.split_once('='));
        pairs
            .filter(|(name, value)| !name.is_empty() && !value.is_empty())
            .filter_map(|(name, value)| {
                let known = OUTPUT_NAME_TO_FIELD
                    .iter()
                    .find(|(written, _)| *written == name);
                let field = known.map_or(name, |(_, field)| field);
                let is_place = PLACE_PREFIXES.iter().any(|start| field.starts_with(start));
                is_place.then_some((field, value))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_lines_in_both_time_formats() {
        let old = FalcoLine::parse(
            "13:53:31.726060287: Warning Sensitive file opened for reading by non-trusted program \
             (user=root container=a1b2 k8s.ns=shop k8s.pod=cart-0)",
        )
        .unwrap();
        assert_eq!(
            (old.at, old.has_nanoseconds, old.priority),
            (None, true, "Warning")
        );
        assert_eq!(
            old.rule(),
            "Sensitive file opened for reading by non-trusted program"
        );
        let fields: Vec<_> = old.fields().collect();
        assert_eq!(
            fields,
            [
                ("container.id", "a1b2"),
                ("k8s.ns.name", "shop"),
                ("k8s.pod.name", "cart-0")
            ]
        );
        let new = FalcoLine::parse(
            "2024-02-29T12:00:00.123456789+0000: Notice A shell was spawned in a container | \
             evt_type=execve k8s_ns_name=shop",
        )
        .unwrap();
        assert_eq!(
            (new.at, new.rule()),
            (
                Some(Timestamp(1_709_208_000_123)),
                "A shell was spawned in a container"
            )
        );
        assert_eq!(new.fields().last(), Some(("k8s.ns.name", "shop")));
    }

    #[test]
    fn ignores_non_falco_lines() {
        for line in [
            "",
            "hello",
            "12:00:00: hello world",
            "warning: Warning is a word",
            "GET /: Error 500",
            "12:00:00 Warning no colon",
        ] {
            assert!(FalcoLine::parse(line).is_none(), "{line}");
        }
    }
}
