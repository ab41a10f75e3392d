//! Derives the heap size of a container's runtime from its environment and arguments, which checks
//! may not read.

use crate::fields::{array_at, str_at};
use picket_core::quantity::{parse, parse_json_field};
use serde_json::Value;

const MIB: f64 = 1_048_576.0;

/// Words that show Java, Node.js or .NET in an image, a command, a probe or the name of a setting.
#[rustfmt::skip]
const RUNTIME_WORDS: [&str; 35] = [
    "java", "jvm", "jdk", "jre", "jar", "openjdk", "temurin", "corretto", "heap", "spring", "actuator",
    "quarkus", "micronaut", "tomcat", "catalina", "jetty", "wildfly", "keycloak", "kafka", "zookeeper",
    "cassandra", "elasticsearch", "opensearch", "logstash", "solr", "flink", "jenkins",
    "node", "nodejs", "npm", "yarn", "pnpm", "dotnet", "aspnet", "aspnetcore",
];

/// Returns the largest heap size that the container sets, in bytes, or `"unknown"` if it may set
/// one that the manifest does not show. `None` if it sets none.
pub(super) fn heap_size(container: &Value) -> Option<Value> {
    let limit = parse_json_field(&container["resources"]["limits"]["memory"]);
    let command = array_at(container, "/command").iter();
    let command = command.chain(array_at(container, "/args"));
    let mut sizes: Vec<_> = command
        .filter_map(Value::as_str)
        .flat_map(|text| sizes_in_options(text, limit))
        .collect();
    for variable in array_at(container, "/env") {
        let name = str_at(variable, "/name").unwrap_or_default();
        let value = str_at(variable, "/value").unwrap_or_default();
        let is_indirect = variable["valueFrom"].is_object();
        let source = str_at(variable, "/valueFrom/resourceFieldRef/resource");
        let hexadecimal = || {
            let number = u64::from_str_radix(value.trim_start_matches("0x"), 16);
            number.ok().map(|number| number as f64)
        };
        match name {
            _ if value == "off" || (value.is_empty() && !is_indirect) => {}
            "GOMEMLIMIT" if source == Some("limits.memory") => sizes.push(limit),
            "GOMEMLIMIT" => sizes.push(parse(value.trim_end_matches('B'))),
            "DOTNET_GCHeapHardLimit" => sizes.push(hexadecimal()),
            "DOTNET_GCHeapHardLimitPercent" => sizes.push(share_of(limit, hexadecimal())),
            _ if is_indirect && is_for_runtime_options(name) => sizes.push(None),
            _ => sizes.extend(sizes_in_options(value, limit)),
        }
    }
    if sizes.is_empty() && !array_at(container, "/envFrom").is_empty() && has_runtime(container) {
        sizes.push(None);
    }
    let Some(known) = sizes.into_iter().collect::<Option<Vec<f64>>>() else {
        return Some("unknown".into());
    };
    Some((known.into_iter().reduce(f64::max)? as u64).into())
}

/// Returns true if the container shows a runtime whose heap a variable can set.
fn has_runtime(container: &Value) -> bool {
    let each = |list, field| {
        let items = array_at(container, list).iter();
        items.filter_map(move |item| str_at(item, field))
    };
    // Other names with this word are about the node of Kubernetes.
    let variables = each("/env", "/name")
        .filter(|name| !name.contains("NODE") || ["NODE_ENV", "NODE_OPTIONS"].contains(name));
    let fields = [
        "/image",
        "/livenessProbe/httpGet/path",
        "/readinessProbe/httpGet/path",
    ];
    let texts = fields
        .into_iter()
        .filter_map(|field| str_at(container, field))
        .chain(each("/command", ""))
        .chain(each("/args", "").filter(|argument| !argument.starts_with("--")))
        .chain(each("/envFrom", "/configMapRef/name"))
        .chain(each("/envFrom", "/secretRef/name"))
        .chain(variables);
    let mut words = texts.flat_map(|text| text.split(|c: char| !c.is_ascii_alphabetic()));
    words.any(|word| {
        RUNTIME_WORDS
            .iter()
            .any(|known| word.eq_ignore_ascii_case(known))
    })
}

fn is_for_runtime_options(variable: &str) -> bool {
    let runtimes = ["JAVA", "JVM", "HEAP", "NODE_OPTIONS"];
    runtimes.iter().any(|word| variable.contains(word))
        && (variable.ends_with("OPTS") || variable.ends_with("OPTIONS"))
}

/// Returns a size for each heap option of Java or Node.js; `None` for one that cannot be resolved.
fn sizes_in_options(text: &str, limit: Option<f64>) -> impl Iterator<Item = Option<f64>> {
    let words = text.split(|c: char| c.is_whitespace() || matches!(c, '"' | '\''));
    words.filter_map(move |word| {
        let after = |options: &[&str]| options.iter().find_map(|o| word.strip_prefix(*o));
        if let Some(size) = after(&["-Xmx", "-Xms", "-XX:MaxHeapSize="]) {
            // Java's `512m` is Kubernetes' `512Mi`.
            let size = size.to_ascii_uppercase();
            Some(parse(&format!("{size}i")).or_else(|| size.parse().ok()))
        } else if let Some(percent) = after(&["-XX:MaxRAMPercentage="]) {
            Some(share_of(limit, percent.parse().ok()))
        } else {
            let size = after(&["--max-old-space-size=", "--max_old_space_size="])?;
            Some(size.parse::<f64>().ok().map(|mib| mib * MIB))
        }
    })
}

/// Without a limit, the runtime takes its share of the node, whose size varies.
fn share_of(limit: Option<f64>, percent: Option<f64>) -> Option<f64> {
    Some(limit? * percent? / 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn reads_the_settings_of_each_runtime() {
        let (mib, unknown) = (|n: u64| Some(json!(n << 20)), Some(json!("unknown")));
        let from_limit = json!({"resourceFieldRef": {"resource": "limits.memory"}});
        let from_map = json!({"configMapKeyRef": {"name": "jvm", "key": "options"}});
        for (name, value, expected) in [
            ("JAVA_OPTS", json!("-Xms256m -Xmx1G -Dx=1"), mib(1024)),
            ("ES_JAVA_OPTS", json!("-Xmx1048576"), mib(1)),
            ("JAVA_OPTS", json!("-XX:MaxRAMPercentage=75.0"), mib(1536)),
            ("NODE_OPTIONS", json!("--max-old-space-size=300"), mib(300)),
            ("GOMEMLIMIT", json!("900MiB"), mib(900)),
            ("GOMEMLIMIT", from_limit, mib(2048)),
            ("GOMEMLIMIT", json!("off"), None),
            ("DOTNET_GCHeapHardLimit", json!("0xC800000"), mib(200)),
            ("JAVA_OPTS", json!("-Xmx$(HEAP)"), unknown.clone()),
            ("JAVA_OPTS", from_map.clone(), unknown),
            ("PASSWORD", from_map, None),
        ] {
            let key = if value.is_string() {
                "value"
            } else {
                "valueFrom"
            };
            let container = json!({
                "resources": {"limits": {"memory": "2Gi"}},
                "env": [{"name": name, key: value}],
            });
            assert_eq!(heap_size(&container), expected, "{container}");
        }
        let script = json!({"args": ["sh", "-c", "exec java '-Xmx64m' -jar app.jar"]});
        assert_eq!(heap_size(&script), mib(64));
    }

    #[test]
    fn env_from_may_set_the_heap_of_a_known_runtime() {
        let unknown = Some(json!("unknown"));
        for (mut container, expected) in [
            (json!({"image": "eclipse-temurin:21-jre"}), &unknown),
            (json!({"command": ["/usr/bin/node", "main.js"]}), &unknown),
            (
                json!({"env": [{"name": "SPRING_PROFILES_ACTIVE"}]}),
                &unknown,
            ),
            (json!({"args": ["java", "-Xmx1024"]}), &Some(json!(1024))),
            (
                json!({"image": "nginx", "env": [{"name": "NODE_NAME"}]}),
                &None,
            ),
        ] {
            assert_ne!(heap_size(&container), unknown);
            container["envFrom"] = json!([{"configMapRef": {"name": "settings"}}]);
            assert_eq!(heap_size(&container), *expected, "{container}");
        }
    }
}
