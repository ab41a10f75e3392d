//! Redacts the values of labels, attributes and fields. Picket finds workloads, playbooks and
//! Falco's rules by some of them, and a mask in error would break that.

use super::labelled::names_secret;
use super::random::mask_mixed_runs;
use super::{Redacted, Rules, redact_with, strip_invisible};
use std::collections::BTreeMap;

crate::regexes! {
    TITLE_KEY = r"^(?:alertname|rulename|datasource_uid|__name__|service\.name|tags)$";
    NAME_KEY = r"(?:^|[._])(?:namespace|ns|pod|node|container|service|deployment|statefulset|daemonset|cronjob|job"
        r"|hpa|horizontalpodautoscaler|workload|app|application|persistentvolumeclaim|serviceaccount|sa|secret"
        r"|mountpoint|device|image|cluster)(?:[._]?name)?$|host[._]?name$"
        r"|^(?:exported_)?(?:host|instance|target|server|addr)$|^ka\.target\.\w+$|^tlscheck\.target$"
        r"|^(?:name|(?:app_kubernetes_io|label_app_kubernetes_io|kubernetes|owner)_name|container\.id"
        r"|server\.address|ka\.user\.name|\S*image\.repository|runbook_url|runbook|dashboard_url)$";
    /// The name of an object or a host, with its port.
    PLAIN_NAME = r"^[a-z0-9][a-z0-9.-]*(?::\d{1,5})?$";
    OF_SECRET_OBJECT = r"(?i)cert|secret";
}

/// What the value of a label is, which decides how much of it is masked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LabelKind {
    /// What people call a rule or a service. Only a word that is a secret by itself is masked.
    Title,
    /// Identifies an object, a host or a series. It keeps addresses, and ids in lower case.
    Name,
    /// May hold anything, and is masked like a log.
    Text,
}

impl LabelKind {
    /// Returns the kind of a label of an alert, a field of Falco or an attribute of a resource.
    #[must_use]
    pub fn of(key: &str) -> Self {
        if TITLE_KEY.is_match(key) {
            Self::Title
        } else if NAME_KEY.is_match(key) {
            Self::Name
        } else {
            Self::Text
        }
    }

    /// Returns `None` if the value can stay as it is.
    #[must_use]
    pub fn redact(self, key: &str, value: &str) -> Option<Redacted> {
        let text = strip_invisible(value);
        let masked = match self {
            _ if value.is_empty() => return None,
            _ if names_secret(key) => Redacted::value_of(key, value),
            Self::Title => {
                let mask = |word: &str| redact_with(word.to_owned(), Rules::Title);
                Redacted(text.split(' ').map(mask).collect::<Vec<_>>().join(" "))
            }
            Self::Name if PLAIN_NAME.is_match(value) => return None,
            Self::Name if !text.contains(' ') => {
                let masked = redact_with(text.into_owned(), Rules::Name);
                Redacted(mask_mixed_runs(&masked).into_owned())
            }
            Self::Name | Self::Text => Redacted::new(value),
        };
        (masked != value).then_some(masked)
    }
}

/// Returns true if a label of this metric or alert names a Secret, as those of kube-state-metrics
/// do, and holds none.
#[must_use]
pub fn names_secret_object(metric_or_alert: &str, key: &str, value: &str) -> bool {
    key == "secret" && OF_SECRET_OBJECT.is_match(metric_or_alert) && PLAIN_NAME.is_match(value)
}

/// Returns the labels of an alert as they may leave its cluster.
#[must_use]
pub fn redact_alert_labels(labels: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let alert = labels.get("alertname").map_or("", String::as_str);
    let redact = |(key, value): (&String, &String)| {
        let masked = LabelKind::of(key).redact(key, value);
        let masked = masked.filter(|_| !names_secret_object(alert, key, value));
        (
            key.clone(),
            masked.map_or_else(|| value.clone(), String::from),
        )
    };
    labels.iter().map(redact).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_what_picket_matches_on() {
        for (key, value) in [
            ("alertname", "K8sAPIServer5xxErrorsP99SLOBurn1hProduction"),
            ("alertname", "Basic availability: the token is expiring"),
            ("alertname", "global-checkout-latency"),
            ("datasource_uid", "P1809F7CD0C75ACF3"),
            ("__name__", "hf_inference_requests_total"),
            ("tags", "T1059,container,maturity_stable,mitre_execution"),
            ("exported_pod", "global-config-7d9c5b6f9d-x2x7q"),
            ("job_name", "backup-28391040"),
            ("job", "shop/sk-payments-gateway"),
            ("instance", "203.0.113.7:9100"),
            ("instance", "[2a00:1450:4001:80b::200e]:9100"),
            ("service", "shop-global-checkout-80@kubernetescrd"),
            ("container.id", "4c79f2d1ee3b"),
            (
                "container.name",
                "k8s_cart_cart-0_shop_2a142fae-bc61-4e43-9c2e-0a08aa9e899e_0",
            ),
            ("container.image.repository", "ghcr.io/shop/global-payments"),
            ("ka.user.name", "system:serviceaccount:velero:velero"),
            (
                "runbook_url",
                "https://wiki.example/spaces/OPS/pages/123456/Cart+Runbook",
            ),
        ] {
            assert_eq!(LabelKind::of(key).redact(key, value), None, "{key}");
        }
    }

    #[test]
    fn masks_secrets_in_titles_and_names() {
        for (key, value, masked) in [
            (
                "alertname",
                "No password=hunter2",
                "No password=[redacted: secret]",
            ),
            (
                "instance",
                "redis://a:hunter2@cache:6379",
                "redis://[redacted: password]@cache:6379",
            ),
            (
                "target",
                "https://shop/?token=hunter2",
                "https://shop/?token=[redacted: secret]",
            ),
            ("service", "ghp_0123456789abcdef", "[redacted: token]"),
            ("service", "q7Zk2LxV9wRb4TnY", "[redacted: key]"),
            ("app", "mysql -phunter2", "mysql -p[redacted: password]"),
            ("secret", "hunter2", "[redacted: secret]"),
        ] {
            let found = LabelKind::of(key).redact(key, value);
            assert_eq!(found.as_deref(), Some(masked), "{value}");
        }
    }

    #[test]
    fn an_alert_about_a_certificate_keeps_the_name_of_its_secret() {
        for (alert, is_kept) in [("CertificateExpiringSoon", true), ("Down", false)] {
            let labels = [("alertname", alert), ("secret", "shop-tls")];
            let labels = BTreeMap::from(labels.map(|(k, v)| (k.to_owned(), v.to_owned())));
            assert_eq!(redact_alert_labels(&labels) == labels, is_kept, "{alert}");
        }
    }
}
