//! What scanners have reported about images.
//!
//! A report belongs to an image and not to a workload, so that of an earlier release never counts.

use crate::exploits::{Exploits, Use};
use picket_agent_runtime::CheckInputs;
use picket_core::finding::FindingSeverity;
use picket_inventory::fields::str_at;
use picket_inventory::{ClusterObjects, ContainerSpec, Kind, Object, Vulnerability};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The number of an image's vulnerabilities that findings name.
const NAMED_MAX: usize = 3;

/// Values by the image that they are about.
pub struct ByImage<T>(BTreeMap<String, T>);

impl<T: Clone> ByImage<T> {
    /// Reads the reports of these kinds. Of several about one image, that with the greatest `order`
    /// counts.
    pub fn new<'a, K: Ord>(
        objects: &'a ClusterObjects,
        kinds: &[Kind],
        mut read: impl FnMut(&'a Object) -> Option<T>,
        order: impl Fn(&T) -> K,
    ) -> Self {
        let mut all = BTreeMap::new();
        for report in kinds.iter().flat_map(|kind| objects.of_kind(*kind)) {
            let Some(value) = read(report) else { continue };
            let image = str_at(&report.fields, "/image").unwrap_or_default();
            let digest = str_at(&report.fields, "/digest").map(str::to_owned);
            // A report without a tag is about a digest, and says nothing about `latest`.
            let is_pinned = digest.is_some() && !has_tag(image);
            let name = (!is_pinned).then(|| key_of(image));
            for key in name.into_iter().chain(digest) {
                if all
                    .get(&key)
                    .is_none_or(|known| order(known) < order(&value))
                {
                    all.insert(key, value.clone());
                }
            }
        }
        Self(all)
    }

    pub fn of(&self, container: ContainerSpec<'_>) -> Option<&T> {
        self.0.get(&key_of(str_at(container.fields, "/image")?))
    }
}

fn has_tag(image: &str) -> bool {
    image
        .rsplit('/')
        .next()
        .is_some_and(|end| end.contains(':'))
}

/// Returns the digest of an image, or else its name with the defaults of container runtimes.
fn key_of(image: &str) -> String {
    if let Some((_, digest)) = image.split_once('@') {
        return digest.to_owned();
    }
    let name = match image.split_once('/') {
        Some(("docker.io" | "index.docker.io", name)) => name,
        _ => image,
    };
    let tag = if has_tag(name) { "" } else { ":latest" };
    format!("{}{tag}", name.strip_prefix("library/").unwrap_or(name))
}

/// A vulnerability with what is known about its use.
#[derive(Copy, Clone, Debug)]
pub struct Threat<'a> {
    pub vulnerability: Vulnerability<'a>,
    pub used: Use,
}

impl Threat<'_> {
    pub const fn order(&self) -> (Use, Option<FindingSeverity>) {
        (self.used, self.vulnerability.severity)
    }
}

impl fmt::Display for Threat<'_> {
    /// Writes, for example, `CVE-2021-44228, in KEV`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.vulnerability.id;
        match self.order() {
            (Use::Known, _) => write!(f, "{id}, in KEV"),
            (Use::Likely { percent }, _) => write!(f, "{id}, EPSS {percent}%"),
            (Use::Unlisted, Some(severity)) => write!(f, "{id}, {severity}"),
            (Use::Unlisted, None) => write!(f, "{id}, not rated"),
        }
    }
}

/// The vulnerabilities of one image.
#[derive(Clone, Debug)]
pub struct Scan<'a> {
    pub count: usize,
    /// The highest severity that the scanner gives any of them.
    pub rating: Option<FindingSeverity>,
    /// The most dangerous first. It is never empty.
    pub worst: Vec<Threat<'a>>,
}

pub const SCAN_KINDS: [Kind; 2] = [Kind::VulnerabilityReport, Kind::VulnerabilityManifest];

/// Returns the scans. An empty report is left out, because scanners also write one for an image that
/// they cannot read.
pub fn scans<'a>(inputs: &CheckInputs<'a>) -> ByImage<Scan<'a>> {
    let exploits = exploits(inputs);
    let mut seen = BTreeSet::new();
    let read = |report: &'a Object| {
        // Trivy repeats a report for each workload with the image.
        let content =
            ["image", "digest", "vulnerabilities"].map(|name| report.fields[name].as_str());
        if !seen.insert(content) {
            return None;
        }
        let threat = |vulnerability| Threat {
            used: exploits.use_of(&vulnerability),
            vulnerability,
        };
        let mut all: Vec<_> = report.vulnerabilities().map(threat).collect();
        all.sort_by_key(|threat| Reverse(threat.order()));
        (!all.is_empty()).then(|| Scan {
            count: all.len(),
            rating: all
                .iter()
                .filter_map(|threat| threat.vulnerability.severity)
                .max(),
            worst: all.iter().take(NAMED_MAX).copied().collect(),
        })
    };
    ByImage::new(inputs.objects, &SCAN_KINDS, read, |scan| {
        (scan.worst[0].order(), scan.count)
    })
}

pub fn exploits(inputs: &CheckInputs<'_>) -> Exploits {
    inputs.supplied.get().cloned().unwrap_or_default()
}
