//! Recognises numbers and identifiers, which compression tries to keep.

/// Returns true for punctuation around a word that is not part of it.
fn is_surrounding_punctuation(c: char) -> bool {
    matches!(
        c,
        ',' | ';' | '!' | '?' | '"' | '\'' | '(' | ')' | '[' | ']' | '{' | '}' | '`' | '*'
    ) || c.is_whitespace()
}

/// Returns the words of a text without the punctuation around them.
pub(crate) fn split_words(text: &str) -> impl Iterator<Item = &str> {
    text.split_whitespace()
        .map(|word| {
            word.trim_matches(is_surrounding_punctuation)
                .trim_matches(['.', ':'])
        })
        .filter(|word| !word.is_empty())
}

/// Returns true for a number with its comparison, sign and unit (`>=65%`, `15m`, `0.05s`, `v1.8`,
/// `-5`), and for an ordinal (`99th`).
pub(crate) fn is_number(word: &str) -> bool {
    let digits = word.trim_start_matches(['<', '>', '=', '+', '-', '~', '$', 'v']);
    let unit = digits.trim_start_matches(|c: char| c.is_ascii_digit() || matches!(c, '.' | ','));
    // Three dots indicate an IP address.
    word.matches('.').count() < 3
        && digits.starts_with(|c: char| c.is_ascii_digit())
        && unit.len() <= 3
        && unit
            .chars()
            .all(|c| c.is_alphabetic() || matches!(c, '%' | '/'))
}

/// Returns true for a name from code or configuration: `CephOSDNearFull`, `virt-controller`,
/// `body_size_limit`, `kube-system/etcd`, `HPA`.
pub(crate) fn is_identifier(word: &str) -> bool {
    let chars: Vec<char> = word.chars().collect();
    let joined = chars.windows(3).any(|w| {
        w[0].is_alphanumeric()
            && matches!(w[1], '-' | '_' | '/' | '.' | ':' | '=' | '@')
            && w[2].is_alphanumeric()
    });
    // A capital letter after the first character.
    let inner_capital = chars
        .windows(2)
        .any(|w| w[0].is_alphanumeric() && w[1].is_uppercase());
    joined
        || inner_capital
        || (word.contains(|c: char| c.is_ascii_digit()) && word.contains(char::is_alphabetic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognises_numbers_and_identifiers() {
        for word in [
            "65%", ">=65%", "15m", "0.05s", "24h", "99th", "v1.8.2", "-5", "10,000", "7.0", "9000",
            ">10ms", "500m",
        ] {
            assert!(is_number(word), "{word}");
        }
        for word in [
            "CephOSDNearFull",
            "virt-controller",
            "body_size_limit",
            "kube-system/etcd",
            "HPA",
            "vCPU",
            "k8s",
            "kube-state-metrics",
        ] {
            assert!(is_identifier(word) && !is_number(word), "{word}");
        }
        for word in ["Filesystem", "the", "nearing", "A", "pod"] {
            assert!(!is_identifier(word) && !is_number(word), "{word}");
        }
    }

    #[test]
    fn strips_surrounding_punctuation() {
        let text = "The pod (`cart-0`), has \"85%\" left: see https://x.y/z. Really?";
        assert_eq!(
            split_words(text).collect::<Vec<_>>(),
            [
                "The",
                "pod",
                "cart-0",
                "has",
                "85%",
                "left",
                "see",
                "https://x.y/z",
                "Really"
            ]
        );
        assert_eq!(split_words(" ... -- ").collect::<Vec<_>>(), ["--"]);
    }
}
