//! Patterns for names.

/// Returns true if the whole text matches the pattern. `*` matches any text, and case is ignored.
/// The state machine calls this, so changing an answer needs a new rule level.
#[must_use]
pub fn matches(pattern: &str, text: &str) -> bool {
    if !pattern.contains('*') {
        return pattern.eq_ignore_ascii_case(text);
    }
    let (pattern, text) = (pattern.to_ascii_lowercase(), text.to_ascii_lowercase());
    let mut parts = pattern.split('*');
    let Some(mut rest) = text.strip_prefix(parts.next().unwrap_or_default()) else {
        return false;
    };
    let parts: Vec<_> = parts.collect();
    let Some((last, between)) = parts.split_last() else {
        return rest.is_empty();
    };
    for part in between {
        match rest.find(part) {
            Some(at) => rest = &rest[at + part.len()..],
            None => return false,
        }
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn star_matches_any_text() {
        for (pattern, text, fits) in [
            ("kube-*", "kube-system", true),
            ("kube-*", "kube", false),
            ("openshift*", "openshift", true),
            ("*-csi*", "ebs-csi-controller", true),
            ("cart", "cart", true),
            ("cart", "cart-2", false),
            ("a*b*b", "ab", false),
            ("*", "", true),
            ("", "cart", false),
        ] {
            assert_eq!(matches(pattern, text), fits, "{pattern} {text}");
        }
    }
}
