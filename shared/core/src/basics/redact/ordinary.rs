//! Tells the words of a sentence from a secret that stands in their place.

use super::random::mask_random_words;

crate::regexes! {
    PLAIN_WORD = r"^[A-Za-z][a-z'-]*(?:$|[\s,;:)]|[.!?](?:$|\s))";
    /// People choose words as passwords, but hardly these.
    COMMON_WORD = r"(?i)^(?:[a-z-]{2,}(?:ed|ing|ions?|ly|ble|ments?|ness|ous|ive|less)|an?|the|this|that|its?|our|your|their"
        r"|my|his|her|we|you|they|one|all|any|each|both|some|no|not|never|now|then|still|also|only|just|again|too|very|yet|there"
        r"|here|always|already|often|once|twice|first|last|about|after|as|at|before|by|for|from|in|into|of|off|on|out|over"
        r"|since|to|under|until|up|via|with|within|without|and|or|but|so|if|because|when|where|which|what|while|whether|is|are"
        r"|was|were|be|been|has|have|had|do|does|did|may|might|must|can|cannot|could|should|will|would|[a-z]+n't|set|unset"
        r"|reset|sent|kept|put|read|lost|left|found|made|built|held|gone|given|known|shown|taken|stolen|written|hidden|chosen"
        r"|broken|seen|old|new|same|weak|strong|short|long|empty|blank|null|wrong|right|bad|good|fine|ok|valid|invalid"
        r"|correct|incorrect|stale|due|public|safe|part|present|absent|different|necessary|auth|login|file|hash|field|policy"
        r"|length|check|change|update|manager|store|prompt|error|failure|fails|mismatch|match(?:es)?|expir(?:es|y)|needs"
        r"|contains|exceeds|format|type|value|secret|key|variable|parameter|argument|flag|encoder|attempts?)(?:$|[\s,;:.!?)])";
    SENTENCE_GOES_ON = r"^\S+ [A-Za-z\d][^\s:=]*(?:$|\s)";
    HEADING = r"^[A-Za-z][a-z]*: $";
    ADJECTIVE = r"(?i)^(?:password|passphrase|basic|bearer) +$";
    SPOKEN = r"(?i)^(?:password|passphrase|secret|token|api key|pin)\s";
    CHOSEN_BY_PEOPLE = r"(?i)^pass(?:w|phrase|code)";
}

pub(super) fn begins_with_common_word(text: &str) -> bool {
    COMMON_WORD.is_match(text)
}

/// Returns true if a person's sentence goes on after `label`, as in `the password was rotated`.
pub(super) fn continues_sentence(label: &str, rest: &str) -> bool {
    let word = PLAIN_WORD.find(rest).map(|word| word.as_str());
    if word.is_none_or(|word| mask_random_words(word) != word) {
        return false;
    }
    let is_common = begins_with_common_word(rest);
    let goes_on =
        SENTENCE_GOES_ON.is_match(rest) && (is_common || !CHOSEN_BY_PEOPLE.is_match(label));
    ADJECTIVE.is_match(label)
        || (HEADING.is_match(label) && goes_on)
        || (SPOKEN.is_match(label) && (is_common || goes_on))
}
