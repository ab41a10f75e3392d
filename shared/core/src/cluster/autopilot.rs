//! GKE Autopilot raises the resources of a workload to its minimums, and records that in an
//! annotation.

use crate::quantity::parse_json_field;
use serde_json::Value;

pub const ADJUSTMENT_ANNOTATION: &str = "autopilot.gke.io/resource-adjustment";
const CONTAINER_LISTS: [&str; 2] = ["containers", "initContainers"];

/// The resources of a workload's containers as they were written, and as Autopilot left them.
#[derive(Clone, Debug)]
pub struct Adjustment(Value);

impl Adjustment {
    #[must_use]
    pub fn read(object: &Value) -> Option<Self> {
        let text = object["metadata"]["annotations"][ADJUSTMENT_ANNOTATION].as_str()?;
        serde_json::from_str(text).ok().map(Self)
    }

    fn container(&self, side: &str, name: &str) -> &Value {
        let lists = CONTAINER_LISTS
            .iter()
            .filter_map(|list| self.0[side][list].as_array());
        let found = lists.flatten().find(|container| container["name"] == name);
        found.unwrap_or(&Value::Null)
    }

    /// Returns the amount to which Autopilot has raised a request that was too small for it.
    #[must_use]
    pub fn raised_request(&self, container: &str, resource: &str) -> Option<f64> {
        let request =
            |side| parse_json_field(&self.container(side, container)["requests"][resource]);
        let (written, raised) = (request("input")?, request("output")?);
        (raised > written).then_some(raised)
    }

    /// Returns a workload with the resources that its author wrote.
    #[must_use]
    pub fn taken_back(workload: &Value) -> Value {
        let mut written = workload.clone();
        let Some(adjustment) = Self::read(workload) else {
            return written;
        };
        for list in CONTAINER_LISTS {
            let containers = written.pointer_mut(&format!("/spec/template/spec/{list}"));
            for container in containers
                .and_then(Value::as_array_mut)
                .into_iter()
                .flatten()
            {
                let name = container["name"].as_str().unwrap_or_default().to_owned();
                for part in ["requests", "limits"] {
                    // Any other value was set later, by someone else.
                    if container["resources"][part] == adjustment.container("output", &name)[part] {
                        container["resources"][part] =
                            adjustment.container("input", &name)[part].clone();
                    }
                }
            }
        }
        written
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_what_autopilot_set_is_taken_back() {
        let side = |cpu| json!({"containers": [{"name": "app", "requests": {"cpu": cpu}}]});
        let record = json!({"input": side("10m"), "output": side("250m")}).to_string();
        let workload = |cpu| {
            let containers = json!([{"name": "app", "resources": {"requests": {"cpu": cpu}}}]);
            json!({"metadata": {"annotations": {ADJUSTMENT_ANNOTATION: record}},
                "spec": {"template": {"spec": {"containers": containers}}}})
        };
        let pointer = "/spec/template/spec/containers/0/resources/requests/cpu";
        for (live, written) in [("250m", "10m"), ("1", "1")] {
            let found = Adjustment::taken_back(&workload(live));
            assert_eq!(found.pointer(pointer).unwrap(), written);
        }
    }
}
