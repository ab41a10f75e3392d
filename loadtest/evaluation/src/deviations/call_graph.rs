use std::collections::{BTreeMap, BTreeSet};

/// A directed graph of calls. Cycles are allowed; calls from a node to itself are ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallGraph {
    callees: BTreeMap<String, BTreeSet<String>>,
}

impl CallGraph {
    pub fn add_call(&mut self, caller: &str, callee: &str) {
        if caller != callee {
            self.callees
                .entry(caller.to_owned())
                .or_default()
                .insert(callee.to_owned());
        }
    }

    /// Returns the nodes that a node calls, sorted.
    pub fn callees(&self, node: &str) -> impl Iterator<Item = &str> {
        self.callees
            .get(node)
            .into_iter()
            .flatten()
            .map(String::as_str)
    }

    /// Returns the nodes that call a node, sorted.
    pub fn callers<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a str> {
        self.callees
            .iter()
            .filter(move |(_, callees)| callees.contains(node))
            .map(|(caller, _)| caller.as_str())
    }

    /// Returns the nodes that call others but are not called themselves, sorted. This is where
    /// users' requests arrive.
    pub fn entry_nodes(&self) -> impl Iterator<Item = &str> {
        self.callees
            .keys()
            .map(String::as_str)
            .filter(|node| self.callers(node).next().is_none())
    }

    /// Returns true if there are no calls.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.callees.is_empty()
    }
}
