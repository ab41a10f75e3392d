//! `picket openapi`.

use picket_coordinator::api::client_routes::openapi_document;

/// Prints the coordinator's HTTP API as OpenAPI 3.1. Every node serves the same document at
/// `/openapi.json`.
///
/// # Errors
/// Returns an error if it cannot be printed.
pub fn run() -> anyhow::Result<()> {
    super::print_json(&openapi_document())
}
