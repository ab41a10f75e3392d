//! Divides a text into terms for the search index.

/// Words that are too common to be useful.
const STOP_WORDS: [&str; 34] = [
    "a", "an", "and", "are", "as", "at", "be", "by", "can", "do", "does", "for", "from", "has",
    "have", "if", "in", "is", "it", "its", "not", "of", "on", "or", "that", "the", "then", "there",
    "this", "to", "was", "when", "which", "with",
];
/// Marks stems in the index, so that they differ from words with the same spelling. No word
/// contains this character.
const STEM_MARK: char = '~';

/// Returns the terms of a text in lower case. It is divided at everything that is not a letter or
/// digit and inside identifiers (`KubePodNotReady`, `OOMKilled`); stop words are left out. Each
/// word gives two terms, the word itself and its marked stem. So other forms of a word match too,
/// and the same form counts twice.
#[must_use]
pub fn split_into_terms(text: &str) -> Vec<String> {
    text.split(|c: char| !c.is_alphanumeric())
        .flat_map(split_cjk_into_bigrams)
        .flat_map(split_identifier)
        .map(str::to_lowercase)
        .filter(|word| !word.is_empty() && !STOP_WORDS.contains(&word.as_str()))
        .flat_map(|word| [format!("{STEM_MARK}{}", stem(&word)), word])
        .collect()
}

/// Chinese and Japanese have no spaces between words, so each pair of adjacent characters counts as
/// a word. Runs of other letters stay whole.
fn split_cjk_into_bigrams(word: &str) -> Vec<&str> {
    let is_unspaced = |c: char| matches!(c, '\u{3040}'..='\u{30ff}' | '\u{3400}'..='\u{9fff}');
    if word.is_ascii() {
        return vec![word];
    }
    let letters: Vec<(usize, char)> = word.char_indices().collect();
    letters
        .chunk_by(|a, b| is_unspaced(a.1) == is_unspaced(b.1))
        .flat_map(|run| {
            let length = if is_unspaced(run[0].1) { 2 } else { run.len() };
            run.windows(length.min(run.len()))
        })
        .map(|part| {
            let (last_at, last) = part[part.len() - 1];
            &word[part[0].0..last_at + last.len_utf8()]
        })
        .collect()
}

/// Returns the words inside an identifier. A word begins at a capital after a lower-case letter,
/// and at the last capital of a sequence if a lower-case letter follows. A plural `s` stays with
/// its abbreviation (`PVCs`, `APIsDown`).
fn split_identifier(word: &str) -> Vec<&str> {
    let letters: Vec<(usize, char)> = word.char_indices().collect();
    let at = |index: usize| letters.get(index).map(|(_, c)| *c);
    let is_upper = |index: usize| at(index).is_some_and(char::is_uppercase);
    let is_lower = |index: usize| at(index).is_some_and(char::is_lowercase);
    let (mut pieces, mut from) = (Vec::new(), 0);
    for index in 1..letters.len() {
        let plural = at(index + 1) == Some('s') && !is_lower(index + 2);
        let after_small = is_lower(index - 1) && is_upper(index);
        let last_of_run = !is_lower(index - 1) && is_upper(index) && is_lower(index + 1) && !plural;
        if after_small || last_of_run {
            pieces.push(&word[from..letters[index].0]);
            from = letters[index].0;
        }
    }
    pieces.push(&word[from..]);
    pieces
}

/// Applies step 1 of Porter's algorithm (1980, "An algorithm for suffix stripping"), which removes
/// plurals, `-ed`, `-ing` and `-y`, and then removes a final `e`. The later steps are left out,
/// because they would merge words that mean different things in runbooks, such as operator and
/// operation. Words with other letters are not changed.
fn stem(word: &str) -> String {
    let mut stem = word.to_owned();
    if word.len() <= 3 || !word.bytes().all(|b| b.is_ascii_lowercase()) {
        return stem;
    }
    if stem.ends_with("sses") || stem.ends_with("ies") {
        stem.truncate(stem.len() - 2);
    } else if stem.ends_with('s') && !stem.ends_with("ss") {
        stem.pop();
    }
    strip_ed_and_ing(&mut stem);
    if stem.ends_with('y') && has_vowel(&stem[..stem.len() - 1]) {
        stem.pop();
        stem.push('i');
    }
    if stem.ends_with('e') && stem.len() > 4 {
        stem.pop();
    }
    stem
}

/// Removes `-ed` and `-ing` and corrects the rest: `filling` and `filled` become `fill`, `stopped`
/// becomes `stop`, `updated` becomes `update`.
fn strip_ed_and_ing(stem: &mut String) {
    if let Some(before) = stem.strip_suffix("eed") {
        if has_vowel_before_consonant(before) {
            stem.pop();
        }
        return;
    }
    let Some(before) = stem
        .strip_suffix("ed")
        .or_else(|| stem.strip_suffix("ing"))
        .filter(|before| has_vowel(before))
    else {
        return;
    };
    let length = before.len();
    stem.truncate(length);
    let doubled = length >= 2 && stem.as_bytes()[length - 1] == stem.as_bytes()[length - 2];
    if ["at", "bl", "iz"].iter().any(|end| stem.ends_with(end)) {
        stem.push('e');
    } else if doubled && !stem.ends_with(['l', 's', 'z']) {
        stem.pop();
    }
}

const fn is_vowel(letter: u8) -> bool {
    matches!(letter, b'a' | b'e' | b'i' | b'o' | b'u' | b'y')
}

fn has_vowel(word: &str) -> bool {
    word.bytes().any(is_vowel)
}

/// Returns true if a vowel is followed by a consonant (`m > 0` in Porter's stemming algorithm).
fn has_vowel_before_consonant(word: &str) -> bool {
    word.bytes()
        .skip_while(|b| !is_vowel(*b))
        .any(|b| !is_vowel(b))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn splits_identifiers_into_words() {
        let cases = [
            ("KubePodCrashLooping", "Kube Pod Crash Looping"),
            ("etcdGRPCRequestsSlow", "etcd GRPC Requests Slow"),
            ("OOMKilled", "OOM Killed"),
            ("PVCs", "PVCs"),
            ("APIsDown", "APIs Down"),
            ("CephOSDNearFull", "Ceph OSD Near Full"),
            ("p99", "p99"),
            ("ÄnderungÜber", "Änderung Über"),
            ("", ""),
        ];
        for (identifier, words) in cases {
            assert_eq!(split_identifier(identifier).join(" "), words);
        }
    }

    #[test]
    fn forms_of_a_word_share_a_stem() {
        let families: [&[&str]; 7] = [
            &["fill", "fills", "filled", "filling"],
            &["stop", "stops", "stopped", "stopping"],
            &["update", "updates", "updated", "updating"],
            &["query", "queries", "queried"],
            &["class", "classes"],
            &["volume", "volumes"],
            &["agree", "agreed", "agrees"],
        ];
        for family in families {
            assert!(
                family.iter().all(|word| stem(word) == stem(family[0])),
                "{:?}",
                family.iter().map(|w| stem(w)).collect::<Vec<_>>()
            );
        }
        for (one, other) in [("operator", "operation"), ("string", "str"), ("need", "ne")] {
            assert_ne!(stem(one), stem(other));
        }
    }

    #[test]
    fn emits_word_and_stem() {
        assert_eq!(
            split_into_terms("The disks_are Full"),
            ["~disk", "disks", "~full", "full"]
        );
        assert!(split_into_terms("of the — / ...").is_empty());
    }

    proptest! {
        #[test]
        fn terms_are_never_empty(text in ".{0,200}") {
            for term in split_into_terms(&text) {
                prop_assert!(!term.is_empty());
            }
        }
    }
}
