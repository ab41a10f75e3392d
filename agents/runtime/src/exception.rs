//! Reads exceptions from the annotations of a finding's subject.

use crate::{Check, CheckInputs, Found};
use picket_core::dates::parse_deadline;
use picket_core::finding::Exception;
use picket_inventory::Kind;
use serde_json::Value;

/// The beginning of the annotations' names, and the end of the one that lists what is skipped.
const ANNOTATIONS: [(&str, &str); 2] = [
    ("picket.dev/skip-", "checks"),
    ("kubescape.io/skip-", "controls"),
];

/// An exception must be renewed each year. This allows for a leap day and the rest of the last day.
const DURATION_MAX_MS: i64 = 367 * 86_400_000;

/// Gives the finding its exception. If one names it but is not in force, the evidence says why.
pub(crate) fn apply_exception(found: &mut Found, check: &Check, inputs: &CheckInputs<'_>) {
    let subject = &found.subject;
    let object = Kind::from_name(&subject.kind)
        .and_then(|kind| inputs.objects.get(kind, &subject.namespace, &subject.name));
    let annotations = object.map(|object| &object.fields["metadata"]["annotations"]);
    let Some(annotations) = annotations.filter(|all| all.is_object()) else {
        return;
    };
    for (prefix, list) in ANNOTATIONS {
        let text = |end: &str| {
            let value = annotations.get(format!("{prefix}{end}"));
            value.and_then(Value::as_str).unwrap_or_default().trim()
        };
        let controls = found.controls.as_deref().unwrap_or(check.controls);
        let mut names = text(list).split(',').map(str::trim);
        let is_named = names.any(|name| name == check.name || controls.contains(&name));
        if !is_named {
            continue;
        }
        let (reason, expiry) = (text("reason"), text("expiry"));
        let why_not = match parse_deadline(expiry) {
            _ if reason.is_empty() => format!("{prefix}reason is missing"),
            Err(why) => format!("{prefix}expiry must be a day such as 2027-03-31; it {why}"),
            Ok(expires) if expires <= inputs.now => format!("it expired on {expiry}"),
            Ok(expires) if expires.since_ms(inputs.now) > DURATION_MAX_MS => {
                // The finding is open, but its owner has still objected to a change.
                found.symptom = None;
                format!("{prefix}expiry must be within a year from today")
            }
            Ok(expires) => {
                let reason = reason.to_owned();
                found.exception = Some(Exception { reason, expires });
                found.symptom = None;
                return;
            }
        };
        let line = format!("The exception does not apply: {why_not}");
        found.evidence.insert(0, line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::finding::FindingSeverity;
    use picket_core::ids::AgentKind;
    use picket_core::time::Timestamp;
    use picket_inventory::ClusterObjects;
    use serde_json::json;

    const CHECK: Check = Check {
        name: "any",
        controls: &["C-1"],
        kinds: &[Kind::Pod],
        run: |inputs| {
            let pods = inputs.objects.of_kind(Kind::Pod);
            pods.map(|pod| Found::new(pod.subject(), FindingSeverity::Low, String::new()))
                .collect()
        },
    };

    #[test]
    fn an_exception_needs_the_check_a_reason_and_a_future_expiry() {
        let now = Timestamp::parse("2027-03-31T12:00:00Z").unwrap();
        let (own, other) = (ANNOTATIONS[0], ANNOTATIONS[1]);
        for ((prefix, list), names, reason, expiry, expected) in [
            (own, "one, any", "a driver", "2027-03-31", "a driver"),
            (other, "C-1", "a driver", "2027-03-31T12:00:01Z", "a driver"),
            (own, "any", "a driver", "31 Mar 2027", "a driver"),
            (own, "any", "a driver", "3/4/2027", "order of day, month"),
            (own, "anything", "a driver", "2027-03-31", "open"),
            (own, "any", " ", "2027-03-31", "skip-reason is missing"),
            (own, "any", "a driver", "never", "skip-expiry must be"),
            (
                own,
                "any",
                "a driver",
                "2027-03-30",
                "expired on 2027-03-30",
            ),
        ] {
            let annotations = [(list, names), ("reason", reason), ("expiry", expiry)];
            let annotations = annotations.map(|(end, text)| (format!("{prefix}{end}"), text));
            let metadata = json!({"name": "a", "annotations": Value::from_iter(annotations)});
            let objects =
                ClusterObjects::of_manifests(&[json!({"kind": "Pod", "metadata": metadata})]);
            let inputs = CheckInputs::new(None, &objects, now);
            let mut finding = CHECK
                .evaluate(AgentKind::SecOps, &inputs)
                .unwrap()
                .remove(0);
            assert_eq!(finding.is_set_apart(), expected == "a driver");
            let said = finding.exception.map(|exception| exception.reason);
            let said = said.or(finding.evidence.pop()).unwrap_or("open".into());
            assert!(said.contains(expected), "{said}");
        }
    }
}
