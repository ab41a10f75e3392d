//! Builds the OpenAPI 3.1 document of the client API from the types that the routes use.
//!
//! Each route is registered together with its description, so neither can exist without the other.

use super::Node;
use super::error::Problem;
use axum::Router;
use axum::routing::MethodRouter;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// Generates the JSON schema of a type.
type SchemaFn = fn(&mut SchemaGenerator) -> Schema;

/// The parameters, body and responses of one call.
pub(super) struct OperationDoc {
    method: &'static str,
    summary: &'static str,
    path_parameter: Option<&'static str>,
    query: Option<SchemaFn>,
    body: Option<SchemaFn>,
    response_schema: SchemaFn,
    content: &'static str,
    problems: &'static [u16],
}

impl OperationDoc {
    /// Describes a GET operation that responds with a `T`.
    pub(super) fn get<T: JsonSchema>(summary: &'static str) -> Self {
        Self {
            method: "get",
            summary,
            path_parameter: None,
            query: None,
            body: None,
            response_schema: SchemaGenerator::subschema_for::<T>,
            content: "application/json",
            problems: &[],
        }
    }

    /// Describes a POST operation that takes a `B` and responds with a `T`.
    pub(super) fn post<B: JsonSchema, T: JsonSchema>(summary: &'static str) -> Self {
        Self {
            method: "post",
            body: Some(SchemaGenerator::subschema_for::<B>),
            ..Self::get::<T>(summary)
        }
    }

    /// Adds query parameters, one for each field of `Q`.
    pub(super) fn with_query_parameters<Q: JsonSchema>(self) -> Self {
        Self {
            query: Some(SchemaGenerator::root_schema_for::<Q>),
            ..self
        }
    }

    /// Adds a path parameter.
    pub(super) const fn with_path_parameter(self, name: &'static str) -> Self {
        Self {
            path_parameter: Some(name),
            ..self
        }
    }

    /// Marks the response as plain text.
    pub(super) const fn with_text_response(self) -> Self {
        Self {
            content: "text/plain",
            ..self
        }
    }

    /// Marks the response as a binary file.
    pub(super) const fn with_binary_response(self) -> Self {
        Self {
            content: "application/octet-stream",
            ..self
        }
    }

    /// Lists the error statuses that the call can return.
    pub(super) const fn with_error_statuses(self, problems: &'static [u16]) -> Self {
        Self { problems, ..self }
    }

    fn to_openapi_json(&self, schemas: &mut SchemaGenerator) -> Value {
        let mut parameters = Vec::new();
        if let Some(name) = self.path_parameter {
            parameters.push(json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } }));
        }
        if let Some(query) = self.query {
            parameters.extend(query_parameters(query(schemas).as_value()));
        }
        let mut responses = Map::new();
        let content = |schema: Schema, kind: &str| json!({ kind: { "schema": schema } });
        responses
            .insert("200".to_owned(), json!({ "description": "Done.", "content": content((self.response_schema)(schemas), self.content) }));
        for status in self.problems {
            let problem = schemas.subschema_for::<Problem>();
            responses.insert(
                status.to_string(),
                json!({ "description": describe_status(*status), "content": content(problem, "application/json") }),
            );
        }
        let mut operation =
            json!({ "summary": self.summary, "parameters": parameters, "responses": responses });
        if let Some(body) = self.body {
            operation["requestBody"] =
                json!({ "required": true, "content": content(body(schemas), "application/json") });
        }
        operation
    }
}

/// Turns the fields of a query type into OpenAPI parameters.
fn query_parameters(schema: &Value) -> Vec<Value> {
    let required = |name: &str| {
        schema["required"]
            .as_array()
            .is_some_and(|all| all.iter().any(|r| r == name))
    };
    let fields = schema["properties"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    fields.into_iter().map(|(name, of)| json!({ "required": required(&name), "name": name, "in": "query", "schema": of })).collect()
}

const fn describe_status(status: u16) -> &'static str {
    match status {
        400 => "The request is invalid. Do not retry it.",
        401 => "The user's token, confirmation or name is not valid.",
        403 => "The caller is not authorised.",
        404 => "The object does not exist.",
        413 => "The body is too long.",
        422 => "The request is valid but was refused. `why` explains what to do first.",
        429 => "Too many calls are in progress. Retry after `retry_after_ms`.",
        503 => "Temporarily unavailable. Retry on any node with the same request id.",
        504 => "The call timed out but may have been applied. Retry with the same request id.",
        _ => "Internal error.",
    }
}

/// A route together with its description.
pub(super) struct DocumentedRoute {
    pub path: &'static str,
    pub handler: MethodRouter<Arc<Node>>,
    pub operation: OperationDoc,
}

/// Builds the router that serves the described routes.
pub(super) fn build_router(routes: Vec<DocumentedRoute>) -> Router<Arc<Node>> {
    routes.into_iter().fold(Router::new(), |router, route| {
        router.route(route.path, route.handler)
    })
}

/// Builds the OpenAPI document of the described routes.
pub(super) fn build_document(routes: &[DocumentedRoute]) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|s| {
        s.definitions_path = "/components/schemas".into();
        s.meta_schema = None;
    });
    let mut schemas = settings.into_generator();
    let mut paths = Map::new();
    for DocumentedRoute {
        path, operation, ..
    } in routes
    {
        let described = operation.to_openapi_json(&mut schemas);
        let methods = paths.entry(*path).or_insert_with(|| json!({}));
        methods[operation.method] = described;
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "picket coordinator",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Any node serves this API, over mutual TLS. The caller's identity comes from its certificate, never from the body. The dashboard and the sign-in process can act for a user with the headers `authorization: Bearer TOKEN` and `picket-confirmation`, and the notifier with `picket-chat-user`.",
        },
        "jsonSchemaDialect": "https://json-schema.org/draft/2020-12/schema",
        "paths": paths,
        "components": { "schemas": schemas.take_definitions(true) },
    })
}
