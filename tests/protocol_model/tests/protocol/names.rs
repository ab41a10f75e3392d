//! Checks that the model and the code use the same names for the invariants.

use picket_protocol_model::invariant::Invariant;
use std::path::Path;

#[test]
fn invariant_numbers_match_the_code() {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/core/src/protocol/invariants.rs");
    let code = std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    let numbered: Vec<&str> = Invariant::ALL
        .iter()
        .map(|i| i.as_str())
        .filter(|name| name.starts_with('I'))
        .collect();
    assert_eq!(numbered.len(), 13);
    for name in numbered {
        assert!(
            code.contains(&format!("Self::{name} =>")),
            "{name} is not an invariant of the code"
        );
    }
}
