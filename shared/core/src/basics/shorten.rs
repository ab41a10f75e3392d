//! Shortens the messages of other programs.

/// Leaves out the middle of a longer text, because an error begins with what has failed and ends
/// with the cause. Redact the text first: a secret without its name matches no pattern.
#[must_use]
pub fn shorten_middle(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let room = bytes_max.saturating_sub('…'.len_utf8());
    let head = text.floor_char_boundary(room * 2 / 5);
    let tail = text.ceil_char_boundary(text.len() - (room - head));
    let (head, tail) = (&text[..head], &text[tail..]);
    // Half a word reads like another one.
    let head = head.rfind(' ').map_or(head, |at| &head[..=at]);
    let tail = tail.find(' ').map_or(tail, |at| &tail[at..]);
    format!("{head}…{tail}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_both_ends_within_the_limit() {
        assert_eq!(shorten_middle("abcdefgh", 8), "abcdefgh");
        assert_eq!(shorten_middle("abcdefghi", 8), "ab…ghi");
        assert_eq!(shorten_middle("äääöü", 8), "ä…ü");
        let error = "cURL error 28: Connection to the server timed out";
        assert_eq!(shorten_middle(error, 33), "cURL error … server timed out");
    }
}
