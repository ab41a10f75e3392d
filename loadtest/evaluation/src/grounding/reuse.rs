//! Evaluates the semantic cache: it is filled with every alert for one instance and then asked
//! about the same alerts for other instances.

use picket_core::ids::{DocumentId, ServiceId};
use picket_core::knowledge::Passage;
use picket_core::ports::{Embedder, PortResult};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_diagnosis::cache::{Answer, CacheKey, CacheSettings, Question, SemanticCache};
use serde::Serialize;

/// The text of an alert rule, without instance names.
#[derive(Clone, Debug, PartialEq)]
pub struct AlertText {
    /// The alert's name.
    pub alert: String,
    pub severity: Severity,
    /// Summary and description.
    pub text: String,
}

/// The result of the evaluation.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ReuseReport {
    /// Questions asked, one per alert, each with other instance names than in the cache.
    pub askings: usize,
    /// Questions that got the answer to the same alert.
    pub hits: usize,
    /// Questions that got the answer to another alert.
    pub false_hits: usize,
    /// Ordered pairs of different alerts.
    pub pairs: usize,
    /// Pairs whose vectors are at least as similar as the cache's threshold. A cache that compares
    /// only vectors would confuse them.
    pub alike: usize,
    /// Alerts that occur in such a pair.
    pub alerts_alike: usize,
    /// Pairs that the cache confuses if all alerts have the same key, so that
    /// only their texts differ.
    pub false_hits_without_key: usize,
}

/// Returns made-up names of a pod, a node, an address and a volume.
fn instance(number: usize) -> [String; 4] {
    // Golden-ratio hashing gives neighbouring numbers very different names.
    let drawn = (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let (a, b) = (drawn >> 56, (drawn >> 48) & 0xff);
    [
        format!("shop/cart-{:09x}-x{}z{}q", drawn >> 28, a % 10, b % 10),
        format!("ip-10-0-{a}-{b}"),
        format!("10.0.{a}.{b}:9100"),
        format!(
            "pvc-{:08x}-4f89-11d3-9a0c-{:012x}",
            drawn >> 32,
            drawn >> 16
        ),
    ]
}

/// Adds the names of a pod and its node to an alert's text, as in an alert from a real cluster.
fn add_instance_names(text: &str, number: usize) -> String {
    let [pod, node, address, volume] = instance(number);
    let (first, rest) = text.split_once(". ").unwrap_or((text, ""));
    format!("{first} (pod {pod} on {node}, instance {address}). {rest} Volume {volume}.")
}

fn question(alert: &AlertText, number: usize, key: Option<&str>) -> Question {
    let key = CacheKey {
        alert: key.unwrap_or(&alert.alert).to_owned(),
        severity: if key.is_some() {
            Severity::Three
        } else {
            alert.severity
        },
        resource_kind: "Pod".to_owned(),
        runbook_version: "1".to_owned(),
        catalogue_version: "1".to_owned(),
    };
    Question::new(
        key,
        ServiceId::new("east", "shop", "cart"),
        &add_instance_names(&alert.text, number),
        &[],
    )
}

/// Returns an answer that carries the alert's name, so that it can be recognised.
fn answer(alert: &AlertText) -> Answer {
    let passage = Passage {
        document: DocumentId(alert.alert.clone()),
        title: alert.alert.clone(),
        heading: String::new(),
        text: String::new(),
        score: 1.0,
        cause: None,
        remedies: Vec::new(),
    };
    Answer {
        passages: vec![passage],
        hypothesis: None,
    }
}

/// Fills a cache with every alert and asks it about the same alerts for other instances. Then
/// compares every pair of different alerts without a key.
///
/// # Errors
/// Returns an error if the embedder fails.
pub fn reuse(
    alerts: &[AlertText],
    embedder: &dyn Embedder,
    settings: CacheSettings,
) -> PortResult<ReuseReport> {
    const NOW: Timestamp = Timestamp(0);
    let mut cache = SemanticCache::new(CacheSettings {
        entries_max: alerts.len(),
        ..settings
    });
    let embed = |question: &Question| {
        Ok(embedder
            .embed(&[question.text().to_owned()])?
            .pop()
            .unwrap_or_default())
    };
    let mut cached_vectors = Vec::new();
    for (number, alert) in alerts.iter().enumerate() {
        let first = question(alert, number, None);
        let vector = embed(&first)?;
        cache.put(first, vector.clone(), answer(alert), NOW);
        cached_vectors.push(vector);
    }
    let mut report = ReuseReport {
        askings: alerts.len(),
        ..ReuseReport::default()
    };
    let is_same = |found: &Answer, alert: &AlertText| {
        found.passages.iter().all(|p| p.document.0 == alert.alert)
    };
    for (number, alert) in alerts.iter().enumerate() {
        let again = question(alert, number + alerts.len(), None);
        let vector = embed(&again)?;
        if let Some(hit) = cache.get(&again, &vector, NOW) {
            if is_same(&hit.answer, alert) {
                report.hits += 1
            } else {
                report.false_hits += 1
            }
        }
        // Without a key, each pair gets a cache of its own, so that a more similar alert
        // cannot hide the other one.
        let keyless = question(alert, number + alerts.len(), Some("any"));
        let mut is_alike = false;
        for (other, other_vector) in alerts
            .iter()
            .zip(&cached_vectors)
            .filter(|(other, _)| other.alert != alert.alert)
        {
            let mut single = SemanticCache::new(CacheSettings {
                entries_max: 1,
                ..settings
            });
            single.put(
                question(other, 0, Some("any")),
                other_vector.clone(),
                answer(other),
                NOW,
            );
            let near = other_vector
                .iter()
                .zip(&vector)
                .map(|(a, b)| f64::from(a * b))
                .sum::<f64>()
                >= settings.similarity_min;
            report.pairs += 1;
            report.alike += usize::from(near);
            is_alike |= near;
            report.false_hits_without_key +=
                usize::from(single.get(&keyless, &vector, NOW).is_some());
        }
        report.alerts_alike += usize::from(is_alike);
    }
    Ok(report)
}
