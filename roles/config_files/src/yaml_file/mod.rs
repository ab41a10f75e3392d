//! Reads the YAML files that people write, and reports all their mistakes at once.
//!
//! In every such file, an empty section has its defaults, an unknown key is a mistake, and a key
//! that ends in `_ms` also takes a duration.

mod tracking;

use picket_core::config::Span;
use picket_files::spaces::{self, SuspectLines};
use serde::de::{DeserializeOwned, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{Error, Options};
use std::collections::BTreeMap;
use std::fmt;
use tracking::{Progress, Tracked};

/// Maximum depth of sections and lists. The parser recurses.
const DEPTH_MAX: usize = 64;
/// Maximum number of keys, values, sections and lists, including those that aliases repeat.
const NODES_MAX: usize = 250_000;
/// Maximum number of mistakes to report. Each wrong value costs another pass over the file.
const MISTAKES_MAX: usize = 50;

/// Something that the user must correct.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    pub line: Option<usize>,
    /// Path of the key, such as `mesh.clusters.0.name`. Empty if `why` needs none.
    pub key: String,
    pub why: String,
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(line) = self.line {
            write!(f, "line {line}: ")?;
        }
        if !self.key.is_empty() {
            write!(f, "{}: ", self.key)?;
        }
        f.write_str(&self.why)
    }
}

/// Sections whose names the user chooses. The rules of this module apply inside them, which they do
/// not inside a map.
#[derive(Default)]
pub struct NamedSections<T>(pub Vec<(String, T)>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for NamedSections<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_struct("NamedSections", &[], Self(Vec::new()))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for NamedSections<T> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a section")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(section) = map.next_entry()? {
            self.0.push(section);
        }
        Ok(self)
    }
}

/// The result of reading a file.
pub struct Parsed<T> {
    /// The content without the keys that have mistakes. `None` if the rest is incomplete, which
    /// `mistakes` then explains.
    pub value: Option<T>,
    pub mistakes: Vec<Mistake>,
    /// The line of each key, by path.
    pub lines: BTreeMap<String, usize>,
    /// A non-breaking space that `mistakes` does not name. It counts only if a later check fails.
    pub suspect: Option<Mistake>,
}

impl<T> Parsed<T> {
    /// Returns the content of a file without mistakes.
    ///
    /// # Errors
    /// Returns an error with one line for each mistake.
    pub fn into_value(mut self) -> anyhow::Result<T> {
        if !self.mistakes.is_empty() {
            self.mistakes.splice(..0, self.suspect);
        }
        self.mistakes.sort_by_key(|mistake| mistake.line);
        let lines: Vec<_> = self.mistakes.iter().map(ToString::to_string).collect();
        let value = self.value.filter(|_| lines.is_empty());
        value.ok_or_else(|| anyhow::anyhow!(lines.join("\n")))
    }
}

/// Parses a text. `hint` may say what to do about an unknown key that resembles no key of its
/// section.
pub fn parse<T: DeserializeOwned>(text: &str, hint: fn(&str) -> Option<String>) -> Parsed<T> {
    let mut progress = Progress::new(hint);
    let mut is_well_formed = false;
    // Serde stops at a wrong value, so each further pass skips one more key.
    let value = loop {
        let result =
            serde_saphyr::with_deserializer_from_str_with_options(text, options(), |yaml| {
                T::deserialize(Tracked::root(yaml, &mut progress))
            });
        let error = match result {
            Ok(value) => break Some(value),
            Err(error) => error,
        };
        let mut key = progress.failed.take().unwrap_or_default();
        if !is_well_formed
            && let Err(error) = serde_saphyr::from_str_with_options::<IgnoredAny>(text, options())
        {
            key.clear();
            progress.mistakes = vec![Mistake {
                line: line_of(&error),
                why: explain(&error, "", text),
                key,
            }];
            break None;
        }
        is_well_formed = true;
        let is_reported = matches!(&error, Error::SerdeMissingField { field, .. }
            if progress.skipped.contains(&tracking::join(&key, field)));
        if !is_reported {
            progress.mistakes.push(Mistake {
                line: line_of(&error).max(progress.lines.get(&key).copied()),
                key: key.clone(),
                why: explain(&error, &key, text),
            });
        }
        if key.is_empty()
            || progress.mistakes.len() >= MISTAKES_MAX
            || !progress.skipped.insert(key)
        {
            break None;
        }
    };
    progress.mistakes.sort_by_key(|mistake| mistake.line);
    let mut suspect = SuspectLines::find(text).first().map(|line| Mistake {
        line: Some(line),
        key: String::new(),
        why: format!("this line {}", spaces::ADVICE),
    });
    if !progress.mistakes.is_empty() {
        // Some callers show only the first mistake, and this one may have caused the others.
        progress.mistakes.splice(..0, suspect.take());
    }
    Parsed {
        value,
        suspect,
        mistakes: progress.mistakes,
        lines: progress.lines,
    }
}

fn options() -> Options {
    serde_saphyr::options! {
        budget: serde_saphyr::budget! { max_depth: DEPTH_MAX, max_nodes: NODES_MAX },
        // A snippet would quote the lines around the error, which may contain secrets.
        with_snippet: false,
        // Helm and JSON quote the numbers of keys, and people quote `"${PORT}"`.
        coerce_quoted_scalars: true,
    }
}

fn line_of(error: &Error) -> Option<usize> {
    usize::try_from(error.location()?.line()).ok()
}

/// Says what to write instead. The parser's own messages use the terms of Rust.
fn explain(error: &Error, key: &str, text: &str) -> String {
    let too_deep = || format!("sections and lists are nested deeper than the limit of {DEPTH_MAX}");
    match error {
        Error::AliasError { error, .. } => explain(error, key, text),
        Error::Budget {
            breach: BudgetBreach::Depth { .. },
            ..
        } => too_deep(),
        Error::ExternalMessage { msg, .. } if msg.contains("recursion limit") => too_deep(),
        Error::Budget {
            breach: BudgetBreach::Nodes { .. },
            ..
        } => {
            format!("the file has more than the limit of {NODES_MAX} keys and values")
        }
        Error::NullIntoString { .. } => "the key has no value; write \"\" for an empty text".into(),
        Error::InvalidScalar { ty: "boolean", .. } => "write `true` or `false`".into(),
        Error::InvalidScalar { ty, .. } if ty.starts_with(['u', 'i']) => {
            in_unit_of_key(key, error, text).unwrap_or_else(|| {
                "write a whole number without a unit, in the range that the manual gives".into()
            })
        }
        Error::InvalidScalar { .. } => "write a number without a unit, such as 0.5".into(),
        Error::Unexpected {
            expected: "mapping start",
            ..
        } => "write a section, with each key indented on a line of its own".into(),
        Error::Unexpected {
            expected: "sequence start",
            ..
        } => "write a list, such as `[a, b]`, or `[]` for none".into(),
        Error::Unexpected {
            expected: "string scalar" | "scalar",
            ..
        } => "write a single value, not a list or a section".into(),
        Error::SerdeMissingField { field, .. } => format!("add the key `{field}`"),
        _ => {
            let message = error.to_string();
            let end = message.rfind(" at line ").unwrap_or(message.len());
            message[..end].to_owned()
        }
    }
}

/// Converts a duration that was written for a key whose name gives the unit.
fn in_unit_of_key(key: &str, error: &Error, text: &str) -> Option<String> {
    let (unit, unit_ms) = match key.rsplit(['_', '.']).next()? {
        "minutes" => ("minutes", 60_000),
        "seconds" | "s" => ("seconds", 1000),
        _ => return None,
    };
    let line = text.lines().nth(line_of(error)?.checked_sub(1)?)?;
    let column = usize::try_from(error.location()?.column()).ok()?;
    let written: String = (line.chars().skip(column.saturating_sub(1)))
        .skip_while(|c| ['"', '\''].contains(c))
        .take_while(|c| c.is_ascii_alphanumeric() || *c == '.')
        .collect();
    let ms = written.parse::<Span>().ok()?.ms();
    (ms % unit_ms == 0).then(|| {
        format!(
            "write `{}` instead of `{written}`: the key counts {unit}",
            ms / unit_ms
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::config::Config;

    fn error_of(text: &str) -> String {
        parse::<Config>(text, |_| None)
            .into_value()
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn empty_file_or_section_has_its_defaults() {
        for text in [
            "",
            "# nothing\n",
            "mesh:\nsafety:\n  policies:\ngateway: {}\ndiagnostics: { models: { prices: } }",
        ] {
            let config = parse::<Config>(text, |_| None).into_value().unwrap();
            assert_eq!(config, Config::default(), "{text}");
        }
    }

    #[test]
    fn number_or_switch_may_stand_in_quotes() {
        let quoted = r#"
mesh: { coordinators: { "1": "a:1" } }
safety:
  policies: { cooldown_window_minutes: "7", max_fleet_restart_ratio: "0.2" }
  remediation: { idempotency: "true" }"#;
        let read = |text: &str| parse::<Config>(text, |_| None).into_value().unwrap();
        assert_eq!(read(quoted), read(&quoted.replace('"', "")));
    }

    #[test]
    fn reports_every_mistake_with_line_key_and_remedy() {
        let text = "safety:
  policies:
    cooldown_window_minutes: 2h
    max_fleet_restart_ratio: 10%
  remediation: { idempotency: sure }
mesh:
  data_dir:
  clusters:
    - name: a
    - nmae: b
      namespaces: shop
  look_interval: 5
gateway: 7
";
        assert_eq!(
            error_of(text).lines().collect::<Vec<_>>(),
            [
                "line 3: safety.policies.cooldown_window_minutes: write `120` instead of `2h`: the key counts minutes",
                "line 4: safety.policies.max_fleet_restart_ratio: write a number without a unit, such as 0.5",
                "line 5: safety.remediation.idempotency: write `true` or `false`",
                "line 7: mesh.data_dir: the key has no value; write \"\" for an empty text",
                "line 10: mesh.clusters.1.nmae: unknown key `nmae`; the nearest known key is `name`",
                "line 11: mesh.clusters.1.namespaces: write a list, such as `[a, b]`, or `[]` for none",
                "line 12: mesh.look_interval: `5` is not a duration: use a number followed by ms, s, m, h or d, as in `30s` or `1h30m`",
                "line 13: gateway: write a section, with each key indented on a line of its own",
            ]
        );
    }

    #[test]
    fn names_a_non_breaking_space_with_its_line() {
        for text in [
            "mesh:\n~~data_dir: a",
            "mesh:\n  data_dir:~a\n  look_interval: 5s",
        ] {
            let error = error_of(&text.replace('~', "\u{a0}"));
            assert!(
                error.contains("line 2: this line has a non-breaking space"),
                "{error}"
            );
        }
    }

    #[test]
    fn refuses_text_past_the_limits() {
        let indented: String = (0..500).map(|n| format!("{}a:\n", " ".repeat(n))).collect();
        let repeated: String = (1..9)
            .map(|n| format!("a{n}: &a{n} [{}]\n", format!("*a{},", n - 1).repeat(9)))
            .collect();
        for (text, limit) in [
            (format!("mesh: {}", "[".repeat(100_000)), "limit of 64"),
            (indented, "limit of 64"),
            (format!("a0: &a0 1\n{repeated}"), "limit of 250000"),
        ] {
            let error = error_of(&text);
            assert!(
                error.contains(limit) && error.lines().count() == 1,
                "{error}"
            );
        }
    }
}
