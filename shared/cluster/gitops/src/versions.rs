//! Ranges of chart versions, as Helm, Flux and Argo CD read them (Masterminds/semver). Cargo's ranges
//! differ: there, `1.2` includes 1.3, and `>=1.0.0-0` excludes 2.0.0-rc.1.

use semver::Version;

const OPERATOR_CHARS: [char; 6] = ['<', '>', '=', '!', '~', '^'];

/// A tag of a registry has `_` in place of `+`.
pub(crate) fn parse_version(text: &str) -> Option<Version> {
    text.trim_start_matches('v').replace('_', "+").parse().ok()
}

struct Bound {
    operator: String,
    /// The numbers before the first wildcard.
    numbers: Vec<u64>,
    exact: Option<Version>,
}

impl Bound {
    fn parse(operator: String, text: &str) -> Option<Self> {
        let core = text.trim_start_matches('v').split(['-', '+']).next()?;
        let numbers: Vec<u64> = core
            .split('.')
            .take_while(|part| !matches!(*part, "x" | "X" | "*"))
            .map(|part| part.parse().ok())
            .collect::<Option<_>>()?;
        (numbers.len() <= 3).then(|| Self {
            operator,
            numbers,
            exact: parse_version(text),
        })
    }

    fn admits(&self, version: &Version) -> bool {
        let (own, given) = (
            [version.major, version.minor, version.patch],
            self.numbers.len(),
        );
        let order = match &self.exact {
            Some(exact) => version.cmp_precedence(exact),
            None => own[..given].iter().cmp(self.numbers.iter()),
        };
        let keeps = |count: usize| order.is_ge() && own[..count] == self.numbers[..count];
        match self.operator.as_str() {
            "" | "=" => order.is_eq(),
            "!=" => order.is_ne(),
            ">" => order.is_gt(),
            "<" => order.is_lt(),
            ">=" | "=>" => order.is_ge(),
            "<=" | "=<" => order.is_le(),
            "~" | "~>" => keeps(given.min(2)),
            "^" => keeps(
                self.numbers
                    .iter()
                    .position(|n| *n > 0)
                    .map_or(given, |at| at + 1),
            ),
            _ => false,
        }
    }
}

/// Returns `None` if the text is no range.
fn admits(range: &str, version: &Version) -> Option<bool> {
    let mut is_admitted = false;
    for choice in range.split("||") {
        let choice = match choice.split_once(" - ") {
            Some((low, high)) => format!(">={low} <={high}"),
            None => choice.to_owned(),
        };
        let mut fits = version.pre.is_empty() || choice.contains('-');
        let mut operator = String::new();
        for word in choice.split([' ', ',']) {
            let text = word.trim_start_matches(OPERATOR_CHARS);
            operator += &word[..word.len() - text.len()];
            if !text.is_empty() {
                fits &= Bound::parse(std::mem::take(&mut operator), text)?.admits(version);
            }
        }
        is_admitted |= fits;
    }
    Some(is_admitted)
}

/// Returns false for one version, a digest, or a tag such as `latest`. An empty text means any version.
pub(crate) fn is_range(text: &str) -> bool {
    parse_version(text).is_none() && admits(text, &Version::new(0, 0, 0)).is_some()
}

/// Returns the version that is written as `wanted`, or else the newest in that range.
pub(crate) fn choose<'a>(
    listed: impl IntoIterator<Item = &'a str>,
    wanted: &str,
) -> Option<&'a str> {
    let ranked = listed.into_iter().filter_map(|text| {
        let version = parse_version(text).filter(|one| admits(wanted, one) == Some(true));
        let is_same = text == wanted && !text.is_empty();
        (is_same || version.is_some()).then_some((is_same, version, text))
    });
    Some(ranked.max()?.2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chooses_the_version_that_helm_would() {
        let listed = [
            "0.1.5",
            "0.2.0",
            "1.2.3",
            "v1.10.0",
            "2.0.0_a",
            "3.0.0-rc.1",
            "latest",
        ];
        for (range, expected) in [
            ("", "2.0.0_a"),
            ("1.x", "v1.10.0"),
            ("1.2", "1.2.3"),
            ("~1.2.0", "1.2.3"),
            ("^0.1.0", "0.1.5"),
            (">= 1.8.0-rc.0", "3.0.0-rc.1"),
            (">=v1.0.0, <2 !=1.10.0", "1.2.3"),
            ("0.1 - 1.2 || 9.*", "1.2.3"),
        ] {
            assert!(is_range(range), "{range}");
            assert_eq!(choose(listed, range), Some(expected), "{range}");
        }
        assert_eq!(choose(listed, "4.x"), None);
        assert!(!["v1.2.3", "latest", "sha256:12"].into_iter().any(is_range));
    }
}
