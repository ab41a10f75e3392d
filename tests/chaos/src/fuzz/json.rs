//! Mutates a message as a JSON tree. The result is always JSON, and often still a valid message.

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use serde_json::{Map, Value, json};

/// Maximum depth of generated nesting. This is deeper than any parser accepts.
const NESTING_DEPTH_MAX: usize = 200;

/// Counts the nodes of a tree.
fn count_nodes(tree: &Value) -> usize {
    1 + match tree {
        Value::Array(items) => items.iter().map(count_nodes).sum(),
        Value::Object(fields) => fields.values().map(count_nodes).sum(),
        _ => 0,
    }
}

/// Returns the n-th node in pre-order.
fn nth_node(tree: &mut Value, n: usize) -> &mut Value {
    if n == 0 {
        return tree;
    }
    let mut left = n - 1;
    // Two passes, because the borrow checker does not allow a loop that returns a child or
    // continues with the next one.
    let counts: Vec<usize> = match tree {
        Value::Array(items) => items.iter().map(count_nodes).collect(),
        Value::Object(fields) => fields.values().map(count_nodes).collect(),
        _ => Vec::new(),
    };
    let child = counts.iter().position(|size| {
        let here = left < *size;
        left -= if here { 0 } else { *size };
        here
    });
    let child = child.unwrap_or(0);
    match tree {
        Value::Array(items) => nth_node(&mut items[child], left),
        Value::Object(fields) => match fields.values_mut().nth(child) {
            Some(value) => nth_node(value, left),
            None => unreachable!("the child was counted"),
        },
        leaf => leaf,
    }
}

fn edge_case_number(rng: &mut ChaCha8Rng) -> Value {
    match rng.random_range(0..12) {
        0 => json!(0),
        1 => json!(-1),
        2 => json!(u64::MAX),
        3 => json!(i64::MIN),
        4 => json!(i64::MAX),
        5 => json!(u32::MAX),
        6 => json!(u64::from(u32::MAX) + 1),
        7 => json!(1e308),
        8 => json!(-0.0),
        9 => json!(f64::MIN_POSITIVE),
        10 => json!(1_u64 << rng.random_range(0..64)),
        _ => json!(rng.random::<i64>()),
    }
}

fn edge_case_string(rng: &mut ChaCha8Rng) -> Value {
    let long = rng.random_range(0..5_000);
    match rng.random_range(0..8) {
        0 => json!(""),
        1 => json!("x".repeat(long)),
        2 => json!("\u{0}\u{1b}[2J\r\n"),
        3 => json!("ns:a/b/c"),
        4 => json!("ext:/"),
        5 => json!("é\u{202e}𐍈".repeat(long / 100)),
        6 => json!(format!("act-{}", rng.random::<u64>())),
        _ => json!("../../etc/passwd"),
    }
}

fn random_scalar(rng: &mut ChaCha8Rng) -> Value {
    match rng.random_range(0..6) {
        0 => Value::Null,
        1 => json!(rng.random_bool(0.5)),
        2 => edge_case_string(rng),
        _ => edge_case_number(rng),
    }
}

/// Returns an unusual value of the same type.
fn unusual_value(rng: &mut ChaCha8Rng, old: &Value) -> Value {
    match old {
        Value::Number(_) => edge_case_number(rng),
        Value::String(_) => edge_case_string(rng),
        Value::Bool(old) => json!(!old),
        _ => random_scalar(rng),
    }
}

fn deeply_nested_value(rng: &mut ChaCha8Rng) -> Value {
    (0..rng.random_range(1..NESTING_DEPTH_MAX)).fold(json!(1), |inner, _| {
        // `json!` would copy `inner` at each level, which costs more than the request itself.
        if rng.random_bool(0.5) {
            Value::Array(vec![inner])
        } else {
            Value::from_iter([("a", inner)])
        }
    })
}

/// Mutates one random node of `tree`. One possible mutation replaces the node with a subtree of
/// `other`.
pub fn mutate_one_node(tree: &mut Value, other: &Value, rng: &mut ChaCha8Rng) {
    let place = nth_node(tree, rng.random_range(0..count_nodes(tree)));
    match rng.random_range(0..10) {
        // Most changes keep the message parseable.
        0..5 => *place = unusual_value(rng, place),
        5 => *place = random_scalar(rng),
        6 => {
            let mut other = other.clone();
            let part = rng.random_range(0..count_nodes(&other));
            *place = nth_node(&mut other, part).take();
        }
        7 => match place {
            Value::Array(items) => {
                let copies = rng.random_range(0..40);
                let first = items.first().cloned().unwrap_or(Value::Null);
                items.extend(std::iter::repeat_n(first, copies));
            }
            Value::Object(fields) => {
                let name = fields
                    .keys()
                    .nth(rng.random_range(0..fields.len().max(1)))
                    .cloned();
                name.and_then(|name| fields.remove(&name));
            }
            other => *other = deeply_nested_value(rng),
        },
        8 => match place {
            Value::Array(items) => drop(items.pop()),
            Value::Object(fields) => {
                fields.insert(format!("k{}", rng.random::<u8>()), random_scalar(rng));
            }
            other => *other = Value::Object(Map::new()),
        },
        _ => *place = deeply_nested_value(rng),
    }
}
