//! Finds the objects of Argo CD and Flux in git, which also has those of other clusters.

use super::workspace::Checkout;
use super::{Workspace, is_yaml};
use crate::settings::is_same_repository;
use crate::yaml;
use serde_json::Value;
use std::sync::Arc;

impl Workspace {
    /// Returns true for the first checkout of each repository that Picket may change. A second branch
    /// would repeat the owners of the first.
    fn may_declare(&self, at: usize) -> bool {
        let checkout = &self.checkouts[at];
        let is_same = |other: &Checkout| match (&checkout.branch, &other.branch) {
            (Some(one), Some(other)) => {
                is_same_repository(&one.repository.url, &other.repository.url)
            }
            _ => false,
        };
        at == 0
            || (self.home.is_none()
                && !checkout.is_pinned
                && !self.checkouts[..at].iter().any(is_same))
    }

    /// Returns the objects of Argo CD and Flux that git declares, each after its file.
    pub(crate) fn declared(&mut self) -> Arc<[(String, Value)]> {
        let is_theirs =
            |text: &str| text.contains("argoproj.io/v1") || text.contains(".fluxcd.io/v");
        for at in self.searched_checkouts..self.checkouts.len() {
            if !self.may_declare(at) {
                continue;
            }
            let (files, mut all) = (
                self.files_below(&self.checkouts[at].folder),
                self.declared.to_vec(),
            );
            for path in files.iter().filter(|path| is_yaml(path)) {
                let Some(text) = self.read(path).filter(|text| is_theirs(text)) else {
                    continue;
                };
                let mut found = yaml::documents(&text).unwrap_or_default();
                found.retain(|one| one["apiVersion"].as_str().is_some_and(is_theirs));
                all.extend(found.into_iter().map(|one| (path.clone(), one)));
            }
            self.declared = all.into();
        }
        self.searched_checkouts = self.checkouts.len();
        self.declared.clone()
    }
}
