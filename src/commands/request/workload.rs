//! Finds the one workload that a person means.

use anyhow::bail;
use picket_core::ids::ServiceId;

/// The cluster and the kind may be left out where that leaves no doubt.
pub fn find(text: &str, known: &[ServiceId]) -> anyhow::Result<ServiceId> {
    if let Some(exact) = known.iter().find(|one| one.to_string() == text) {
        return Ok(exact.clone());
    }
    let fitting = Vec::from_iter(known.iter().filter(|one| is_named(one, text)));
    match fitting.as_slice() {
        [only] => Ok((*only).clone()),
        [] => bail!(
            "Picket knows no workload `{text}` that you can see; write CLUSTER/NAMESPACE/NAME, as \
             `picket incident ls` does"
        ),
        several => {
            let names = Vec::from_iter(several.iter().map(ToString::to_string));
            bail!(
                "`{text}` fits several workloads; name one of {}",
                names.join(", ")
            )
        }
    }
}

fn is_named(one: &ServiceId, text: &str) -> bool {
    let (namespace, kind, name) = (
        &one.namespace,
        one.kind().unwrap_or("Deployment"),
        one.workload_name(),
    );
    [
        format!("{namespace}/{name}"),
        format!("{namespace}/{kind}/{name}"),
    ]
    .into_iter()
    .flat_map(|inside| [format!("{}/{inside}", one.cluster), inside])
    .any(|spelling| spelling.eq_ignore_ascii_case(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn never_guesses_between_two_workloads() {
        let known = [
            "east/shop/cart",
            "west/shop/cart",
            "east/shop/StatefulSet/db",
        ];
        let known = known.map(|id| ServiceId::try_from(id.to_owned()).unwrap());
        for (text, expected) in [
            ("west/shop/cart", Some(1)),
            ("east/shop/deployment/cart", Some(0)),
            ("shop/db", Some(2)),
            ("shop/StatefulSet/db", Some(2)),
            ("shop/cart", None),
            ("west/shop/db", None),
        ] {
            assert_eq!(
                find(text, &known).ok(),
                expected.map(|at: usize| known[at].clone()),
                "{text}"
            );
        }
    }
}
