//! Recognises a generated value that has no label, by how little it resembles words.

use super::patterns::mixes_letters_and_digits;
use regex::Captures;
use std::borrow::Cow;

const MASK: &str = "[redacted: key]";
/// Shorter values cannot be told from abbreviations.
const CHARS_MIN: usize = 12;
/// Of the neighbouring characters, few are unusual in an identifier, and over half in a generated
/// value. A word that is masked in error costs less than a password that is not.
const UNUSUAL_PERCENT_MIN: usize = 31;
/// For each letter, those that often follow it in English words and identifiers.
const FOLLOWERS: &str = "bcdfgiklmnprstuvwxy aeijlorsuy acdehiklorstuy abcdefilorsuy abcdefgijklmnopqrstuvwxy \
    aefilortuy aehilnorsu aeiortuy abcdefglmnopqrstvxz aeosu aeisu abcdefilopstuy abeilmopsu acdefgiklmnostuvy \
    abcdefgiklmnoprstuvwx adehiloprstuy lu acdefgiklmnoprstuvy acefhiklmopqstuwy acdefhilmoprstuwy abcdefgilmnprst \
    aeio aehinors ceipt eilmnpst aeio";

crate::regexes! {
    WORD = r"[\w!#$%^&*~?+.:/@-]{11,}[\w!#$%^&*~+]";
    RUN = r"[A-Za-z\d]{12,}";
    UUID = r"(?i)^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$";
    CLOUD_ID = r"^[a-z]{1,6}-0[\da-f]{16}$";
    BEFORE_NAME = r#"(?i)\b(?:secrets?|configmaps?|pods?|volume|persistentvolumeclaim|node|job|container) "$"#
        r"|\b(?:revision|commit|image|Job|Pod) $";
}

/// Masks generated values, except where they are part of a host, an image or an object's name.
pub(super) fn mask_random_words(text: &str) -> Cow<'_, str> {
    WORD.replace_all(text, |found: &Captures<'_>| {
        let word = &found[0];
        let has_capitals = word.contains(|c: char| c.is_ascii_uppercase());
        let is_name = BEFORE_NAME.is_match(&text[..found.get_match().start()]);
        let is_address = word.contains(['.', ':']);
        if !has_capitals && (is_name || CLOUD_ID.is_match(word)) {
            return word.to_owned();
        }
        if UUID.is_match(word) || (has_capitals && !is_address && is_random(word)) {
            return MASK.to_owned();
        }
        let masked = RUN.replace_all(word, |run: &Captures<'_>| {
            let run = &run[0];
            let is_part = !run.contains(|c: char| c.is_ascii_uppercase())
                && (is_address || word.contains('/'));
            if !is_part && is_random(run) {
                MASK
            } else {
                run
            }
            .to_owned()
        });
        masked.into_owned()
    })
}

/// Masks only the generated values that no id in Kubernetes or a cloud resembles.
pub(super) fn mask_mixed_runs(text: &str) -> Cow<'_, str> {
    RUN.replace_all(text, |run: &Captures<'_>| {
        let is_generated = mixes_letters_and_digits(&run[0]) && is_random(&run[0]);
        if is_generated { MASK } else { &run[0] }.to_owned()
    })
}

pub(super) fn is_random(word: &str) -> bool {
    let bytes = word.as_bytes();
    if bytes.iter().all(u8::is_ascii_hexdigit) {
        return !bytes.iter().all(u8::is_ascii_digit);
    }
    let (mut pairs, mut unusual) = (0, 0);
    for (at, pair) in bytes.windows(2).enumerate() {
        let (first, second) = (pair[0], pair[1]);
        if b"_-/$".contains(&first) || b"_-/$".contains(&second) {
            continue;
        }
        let is_usual = if first.is_ascii_lowercase() && second.is_ascii_uppercase() {
            // A new word begins.
            let next = bytes.get(at + 2).filter(|next| next.is_ascii_lowercase());
            next.is_some_and(|next| often_follows(second, *next))
        } else {
            often_follows(first, second) || (first.is_ascii_digit() && second.is_ascii_digit())
        };
        pairs += 1;
        unusual += usize::from(!is_usual);
    }
    pairs >= CHARS_MIN - 1 && unusual * 100 >= pairs * UNUSUAL_PERCENT_MIN
}

fn often_follows(first: u8, second: u8) -> bool {
    let letter = first.to_ascii_lowercase().checked_sub(b'a');
    let followers = letter.and_then(|letter| FOLLOWERS.split(' ').nth(letter.into()));
    followers.is_some_and(|all| all.as_bytes().contains(&second.to_ascii_lowercase()))
}
