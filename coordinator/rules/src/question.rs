//! Translates a `RuleQuestion` about a proposed action into a Cedar request: principal, action,
//! resource and context, with the attributes of the resource.

use cedar_policy::{Context, Entities, Entity, EntityUid, Request, RestrictedExpression, Schema};
use picket_core::action::RemediationKind;
use picket_core::rules::RuleQuestion;
use std::collections::{HashMap, HashSet};

fn entity_uid(kind: &str, id: &str) -> Result<EntityUid, String> {
    let kind = format!("Picket::{kind}")
        .parse()
        .map_err(|e| format!("{kind}: {e}"))?;
    Ok(EntityUid::from_type_name_and_id(
        kind,
        id.parse().map_err(|e| format!("{id}: {e}"))?,
    ))
}

fn cedar_string(text: &str) -> RestrictedExpression {
    RestrictedExpression::new_string(text.to_owned())
}

fn cedar_long(number: impl Into<i64>) -> RestrictedExpression {
    RestrictedExpression::new_long(number.into())
}

/// Builds the request for one kind of action, and the entities that it refers to.
///
/// # Errors
/// Returns an error if the question does not fit the schema.
pub(crate) fn to_request(
    question: &RuleQuestion,
    kind: RemediationKind,
    schema: &Schema,
) -> Result<(Request, Entities), String> {
    let q = question;
    let principal = entity_uid("Agent", q.agent.as_str())?;
    let action = entity_uid("Action", kind.as_str())?;
    let cluster = entity_uid("Cluster", q.service.cluster.as_str())?;
    let namespace = entity_uid(
        "Namespace",
        &format!("{}/{}", q.service.cluster, q.service.namespace),
    )?;
    let service = entity_uid("Service", &q.service.to_string())?;
    // NaN and infinity count as no confidence.
    let hundredths = if q.confidence.is_finite() {
        (q.confidence.clamp(0.0, 1.0) * 100.0).floor() as i64
    } else {
        0
    };
    let mut context = vec![
        ("cause".to_owned(), cedar_string(q.cause.as_str())),
        ("severity".to_owned(), cedar_long(q.severity.number())),
        ("confidence".to_owned(), cedar_long(hundredths)),
        ("phase".to_owned(), cedar_string(q.phase.as_str())),
        ("hour".to_owned(), cedar_long(q.hour())),
        ("weekday".to_owned(), cedar_long(q.weekday())),
        (
            "namespaces_touched".to_owned(),
            cedar_long(q.namespaces_touched),
        ),
        ("cost_pods".to_owned(), cedar_long(q.cost_pods)),
        (
            "reversible".to_owned(),
            RestrictedExpression::new_bool(q.is_reversible()),
        ),
    ];
    if let Some(saving) = q.monthly_saving_usd.filter(|usd| usd.is_finite()) {
        context.push(("saving_usd".to_owned(), cedar_long(saving as i64)));
    }
    let context = Context::from_pairs(context).map_err(|e| e.to_string())?;
    let request = Request::new(
        principal.clone(),
        action,
        service.clone(),
        context,
        Some(schema),
    )
    .map_err(|e| e.to_string())?;
    let attributes = HashMap::from([
        ("name".to_owned(), cedar_string(&q.service.name)),
        ("tier".to_owned(), cedar_long(q.tier)),
        ("ready".to_owned(), cedar_long(q.ready)),
        ("desired".to_owned(), cedar_long(q.desired)),
        ("dependants".to_owned(), cedar_long(q.dependants)),
        (
            "foreign_rollout".to_owned(),
            RestrictedExpression::new_bool(q.foreign_rollout),
        ),
    ]);
    let tags = q
        .labels
        .iter()
        .map(|(key, value)| (key.clone(), cedar_string(value)));
    let entities = [
        Entity::new_no_attrs(principal, HashSet::new()),
        Entity::new_no_attrs(cluster.clone(), HashSet::new()),
        Entity::new_no_attrs(namespace.clone(), HashSet::from([cluster])),
        Entity::new_with_tags(service, attributes, [namespace], tags).map_err(|e| e.to_string())?,
    ];
    let entities = Entities::from_entities(entities, Some(schema)).map_err(|e| e.to_string())?;
    Ok((request, entities))
}
