//! Refuses rules that would exhaust the stack or the time of Cedar, which recurses without a limit.
//! A stack overflow ends the process, so the text is measured before Cedar reads it.

use crate::RuleError;

/// Maximum depth of brackets and `if`. Each level takes Cedar through its whole grammar.
pub(crate) const NESTING_MAX: usize = 64;
/// Maximum number of operators that chain, per rule. Each can add a level to the syntax tree.
pub(crate) const OPERATORS_MAX: usize = 1000;
/// Maximum number of words and signs in all rules. Cedar repeats the left side of `is … in` and of
/// `has a.b`, so nesting them doubles the work at each level.
const EXPANDED_TOKENS_MAX: usize = 32_768;
/// Stack on which Cedar runs. It fits the limits above in an unoptimised build, and only the part
/// in use takes memory.
const STACK_BYTES: usize = 64 << 20;

/// Runs Cedar on a stack of its own, so that the result does not depend on the caller's thread.
pub(crate) fn on_large_stack<T>(work: impl FnOnce() -> T) -> T {
    stacker::grow(STACK_BYTES, work)
}

/// The text between two brackets, or outside all of them. Sizes are in expanded tokens.
#[derive(Default)]
struct Group {
    /// The size of all rules before the current operand.
    operand_start: usize,
    /// The size of the left side of the current `has` or `is`.
    repeated: usize,
    /// An `if` has no closing sign: it lasts until the end of the group or list item.
    ifs: usize,
}

/// Checks the limits. Text that is not Cedar may pass, because the parser refuses it.
pub(crate) fn check(text: &str) -> Result<(), RuleError> {
    let (mut group, mut outer) = (Group::default(), Vec::new());
    let (mut depth, mut operators, mut size) = (0, 0, 0);
    let mut rest = text;
    while !rest.is_empty() {
        let before = &text[..text.len() - rest.len()];
        let token;
        (token, rest) = rest.split_at(token_len(rest));
        if token.trim().is_empty() || token.starts_with("//") {
            continue;
        }
        size += 1;
        if ["&&", "||", "+", "-", "*", ".", "[", "when", "unless"].contains(&token) {
            operators += 1;
        }
        match token {
            "(" | "[" | "{" => {
                depth += 1;
                let inner = Group {
                    operand_start: size,
                    ..Group::default()
                };
                outer.push(std::mem::replace(&mut group, inner));
            }
            ")" | "]" | "}" => {
                if let Some(parent) = outer.pop() {
                    depth -= 1 + std::mem::replace(&mut group, parent).ifs;
                }
            }
            "if" => (depth, group.ifs) = (depth + 1, group.ifs + 1),
            "," => depth -= std::mem::take(&mut group.ifs),
            ";" => operators = 0,
            "has" | "is" => group.repeated = size - group.operand_start,
            "in" => size += std::mem::take(&mut group.repeated),
            "." => size += group.repeated,
            _ => {}
        }
        if ["&&", "||", ",", ";", "then", "else"].contains(&token) {
            (group.operand_start, group.repeated) = (size, 0);
        }
        let why = if depth > NESTING_MAX {
            format!("brackets and `if` are nested deeper than the limit of {NESTING_MAX}")
        } else if operators > OPERATORS_MAX {
            format!("the rule has more than the limit of {OPERATORS_MAX} operators")
        } else if size > EXPANDED_TOKENS_MAX {
            format!(
                "`is` and `has` expand the rules beyond the limit of {EXPANDED_TOKENS_MAX} words \
                 and signs"
            )
        } else {
            continue;
        };
        let line = 1 + before.matches('\n').count();
        return Err(RuleError::TooComplex { line, why });
    }
    Ok(())
}

/// Returns the length of the comment, string, word or sign that `text` begins with. Comments and
/// strings must end exactly where they do for Cedar.
fn token_len(text: &str) -> usize {
    let end = |found: Option<usize>| found.unwrap_or(text.len());
    match text.as_bytes() {
        [b'/', b'/', ..] => end(text.find(['\n', '\r'])),
        [b'&', b'&', ..] | [b'|', b'|', ..] => 2,
        [b'"', inside @ ..] => {
            let mut is_escaped = false;
            let closing = inside.iter().position(|byte| {
                let closes = *byte == b'"' && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                closes
            });
            end(closing.map(|at| at + 2))
        }
        [b'0'..=b'9', ..] => end(text.find(|c: char| !c.is_ascii_digit())),
        [b'a'..=b'z' | b'A'..=b'Z' | b'_', ..] => {
            end(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_'))
        }
        _ => text.ceil_char_boundary(1),
    }
}
