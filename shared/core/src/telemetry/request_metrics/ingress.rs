//! Describes the ingress proxies: the metrics of their backends, and how those name a backend.

use super::{CountedRequests, RequestMetric};
use crate::config::RequestMetricUnit::{self, Milliseconds, Requests, Seconds};

/// The labels of a scraped pod.
const SCRAPED: (&str, &str) = ("namespace", "pod");

/// What a proxy reports about its backends.
#[derive(Debug)]
pub(super) struct Ingress {
    metrics: &'static [(&'static str, RequestMetricUnit)],
    /// The labels with the proxy's namespace and pod.
    sender: (&'static str, &'static str),
    naming: Naming,
    /// The label with the status, unless it is a usual one.
    status_label: &'static str,
    /// A label, and its values for which the status is a gRPC code.
    grpc: Option<(&'static str, &'static [&'static str])>,
}

#[derive(Debug)]
enum Naming {
    Apart {
        /// Labels with the namespace and the Service. The first pair that is set counts.
        pairs: &'static [[&'static str; 2]],
        /// A label that has `NAMESPACE-SERVICE-PORT` if another Service has answered.
        canary: Option<&'static str>,
    },
    Joined {
        labels: &'static [&'static str],
        /// `NAMESPACE`, `SERVICE`, `ROUTE` and `RULE` stand for those parts, and `NUMBER` and `WORD`
        /// for parts that are not needed. Names with the separator in them match nothing.
        forms: &'static [&'static str],
    },
}

// Prometheus adds the prefix `exported_` if the scraped target has a label of the same name.
const NGINX: Ingress = Ingress {
    metrics: &[("nginx_ingress_controller_request_duration_seconds", Seconds)],
    sender: ("controller_namespace", "controller_pod"),
    naming: Naming::Apart {
        pairs: &[
            ["exported_namespace", "exported_service"],
            ["exported_namespace", "service"],
            ["namespace", "service"],
        ],
        canary: Some("canary"),
    },
    status_label: "",
    grpc: None,
};

const ENVOY: Ingress = Ingress {
    metrics: &[
        ("envoy_cluster_upstream_rq_time", Milliseconds),
        ("envoy_cluster_upstream_rq", Requests),
    ],
    sender: SCRAPED,
    naming: Naming::Joined {
        labels: &["envoy_cluster_name"],
        forms: &[
            // Envoy Gateway. The forms with `service` are those of merged backends.
            "httproute/NAMESPACE/ROUTE/rule/RULE",
            "httproute/NAMESPACE/ROUTE/rule/RULE/backend/NUMBER",
            "service/NAMESPACE/SERVICE/NUMBER/WORD",
            "service/NAMESPACE/SERVICE/NUMBER",
            "NAMESPACE/SERVICE",
            // Contour.
            "NAMESPACE_SERVICE_NUMBER",
        ],
    },
    status_label: "envoy_response_code",
    grpc: None,
};

const KONG: Ingress = Ingress {
    metrics: &[
        ("kong_request_latency_ms", Milliseconds),
        ("kong_http_requests_total", Requests),
    ],
    sender: SCRAPED,
    naming: Naming::Joined {
        labels: &["exported_service", "service"],
        forms: &[
            "NAMESPACE.SERVICE.WORD",
            "httproute.NAMESPACE.ROUTE.RULE",
            // Several HTTPRoutes that share a backend, which has a port and may have a weight.
            "httproute.WORD.svc.NAMESPACE.SERVICE.NUMBER",
            "httproute.WORD.svc.NAMESPACE.SERVICE.NUMBER.NUMBER",
        ],
    },
    status_label: "",
    grpc: None,
};

/// Its durations are means of the last 1,024 requests, which cannot show when they changed.
const HAPROXY: Ingress = Ingress {
    metrics: &[("haproxy_backend_http_responses_total", Requests)],
    sender: SCRAPED,
    naming: Naming::Joined {
        labels: &["proxy"],
        forms: &[
            // HAProxy Technologies' controller. A backend of one Ingress also has that one's name.
            "NAMESPACE_svc_SERVICE_WORD",
            "NAMESPACE_WORD_svc_SERVICE_WORD",
            // The controller haproxy-ingress.
            "NAMESPACE_SERVICE_WORD",
        ],
    },
    status_label: "",
    grpc: None,
};

/// Traefik joins names with dashes, which they may also contain. Only a query can part them, by the
/// names of all Services, and it writes the result into these labels.
const TRAEFIK: Ingress = Ingress {
    metrics: &[("traefik_service_request_duration_seconds", Seconds)],
    sender: SCRAPED,
    naming: Naming::Apart {
        pairs: &[["peer_namespace", "peer"]],
        canary: None,
    },
    status_label: "code",
    grpc: Some(("protocol", &["grpc", "grpc-web"])),
};

/// Returns the metrics whose own labels name the backend.
pub(super) fn ingress_metrics() -> impl Iterator<Item = RequestMetric> {
    let all: [&'static Ingress; 4] = [&NGINX, &ENVOY, &KONG, &HAPROXY];
    all.into_iter()
        .flat_map(|proxy| proxy.metrics.iter().map(|metric| proxy.metric(*metric)))
}

/// Returns Traefik's metric, as it looks after the query that finds its Services.
#[must_use]
pub fn traefik_metric() -> RequestMetric {
    let proxy: &'static Ingress = &TRAEFIK;
    proxy.metric(proxy.metrics[0])
}

/// Whom a proxy has measured: a Service, a workload, or a rule of an HTTPRoute.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Subject {
    pub namespace: String,
    pub name: String,
    /// If set, `name` is that of an HTTPRoute.
    pub rule: Option<u32>,
}

impl Subject {
    /// Reads the first pair of labels that has a namespace and a name.
    pub fn in_pairs<'a>(
        pairs: &[[&str; 2]],
        label: impl Fn(&str) -> Option<&'a str>,
    ) -> Option<Self> {
        // Istio and ingress-nginx write these in place of a name.
        let known = |name: &str| label(name).filter(|text| !["unknown", "-"].contains(text));
        pairs.iter().find_map(|[namespace, name]| {
            Some(Self {
                namespace: known(namespace)?.to_owned(),
                name: known(name)?.to_owned(),
                rule: None,
            })
        })
    }

    fn in_form(form: &str, text: &str) -> Option<Self> {
        let separator = form.chars().find(|c| !c.is_ascii_alphabetic())?;
        let mut words = text.split(separator);
        let (mut namespace, mut name, mut rule) = (None, None, None);
        for part in form.split(separator) {
            let word = words.next().filter(|word| is_object_name(word))?;
            match part {
                "NAMESPACE" => namespace = Some(word),
                "SERVICE" | "ROUTE" => name = Some(word),
                "RULE" => rule = Some(word.parse().ok()?),
                "NUMBER" if word.parse::<u32>().is_ok() => {}
                "WORD" => {}
                _ if part == word => {}
                _ => return None,
            }
        }
        words.next().is_none().then_some(Self {
            namespace: namespace?.to_owned(),
            name: name?.to_owned(),
            rule,
        })
    }
}

fn is_object_name(word: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c);
    !word.is_empty() && word.chars().all(is_allowed)
}

impl Ingress {
    fn metric(&'static self, (name, unit): (&str, RequestMetricUnit)) -> RequestMetric {
        RequestMetric {
            ingress: Some(self),
            sender: self.sender,
            status_label: self.status_label.into(),
            ..RequestMetric::new(name, unit).of_proxy(CountedRequests::Served)
        }
    }

    /// Returns the labels that are read besides those of the sender and the status.
    pub fn labels(&self) -> Vec<&'static str> {
        let mut all = vec!["method"];
        match self.naming {
            Naming::Apart { pairs, canary } => {
                all.extend(pairs.iter().flatten().copied().chain(canary));
            }
            Naming::Joined { labels, .. } => all.extend(labels),
        }
        all.extend(self.grpc.map(|(label, _)| label));
        all
    }

    pub fn has_grpc_code<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        self.grpc
            .is_some_and(|(name, values)| label(name).is_some_and(|text| values.contains(&text)))
    }

    /// Returns `None` for a series about something else, such as the proxy's control plane.
    pub fn backend<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> Option<Subject> {
        match self.naming {
            Naming::Apart { pairs, canary } => {
                let mut backend = Subject::in_pairs(pairs, &label)?;
                let other = canary.and_then(&label).and_then(|text| {
                    let rest = text.strip_prefix(&backend.namespace)?.strip_prefix('-')?;
                    Some(rest.rsplit_once('-')?.0)
                });
                if let Some(other) = other {
                    other.clone_into(&mut backend.name);
                }
                Some(backend)
            }
            Naming::Joined { labels, forms } => {
                let text = labels.iter().find_map(|name| label(name))?;
                forms.iter().find_map(|form| Subject::in_form(form, text))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names are shaped as the controllers' sources build them.
    #[test]
    fn finds_the_backend_in_each_proxys_labels() {
        let envoy = |name| (&ENVOY, format!("envoy_cluster_name={name}"));
        let kong = |name| (&KONG, format!("service=kong-proxy exported_service={name}"));
        let haproxy = |name| (&HAPROXY, format!("proxy={name}"));
        let nginx = |more| (&NGINX, format!("namespace=my-shop {more}"));
        for ((proxy, labels), expected) in [
            (envoy("httproute/my-shop/web/rule/2"), "my-shop web 2"),
            (envoy("httproute/shop/web/rule/0/backend/1"), "shop web 0"),
            (envoy("shop/cart"), "shop cart"),
            (envoy("service/shop/cart/8080/http"), "shop cart"),
            (envoy("service/shop/cart/8080"), "shop cart"),
            (envoy("backend/shop/outside/443/http"), ""),
            (envoy("my-shop_cart-v2_80"), "my-shop cart-v2"),
            (envoy("xds_cluster"), ""),
            (envoy("extension_auth_server"), ""),
            (envoy("outbound|80||cart.shop.svc.cluster.local"), ""),
            (kong("shop.cart.http"), "shop cart"),
            (kong("httproute.shop.web.1"), "shop web 1"),
            (kong("httproute.shop.svc.bank.pay.80.1"), "bank pay"),
            (kong("shop.cart.svc.facade"), ""),
            (haproxy("shop_svc_cart_http"), "shop cart"),
            (haproxy("shop_web_svc_cart_http"), "shop cart"),
            (haproxy("shop_cart_8080"), "shop cart"),
            (haproxy("shop_svc_8080"), "shop svc"),
            (haproxy("_default_backend"), ""),
            (nginx("service=cart canary=-"), "my-shop cart"),
            (
                nginx("service=cart canary=my-shop-cart-v2-80"),
                "my-shop cart-v2",
            ),
            (nginx("service=-"), ""),
        ] {
            let label = |name: &str| {
                let mut pairs = labels.split(' ');
                pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
            };
            let found = proxy.backend(label).map(|backend| {
                let rule = backend.rule.map(|rule| format!(" {rule}"));
                format!(
                    "{} {}{}",
                    backend.namespace,
                    backend.name,
                    rule.unwrap_or_default()
                )
            });
            assert_eq!(found.unwrap_or_default(), expected, "{labels}");
        }
    }
}
