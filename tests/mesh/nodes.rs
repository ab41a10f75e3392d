//! Runs coordinator nodes as processes, with a real CA.

use crate::json::items;
use picket_test_kit::{Launcher, Run as _, free_address};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::process::Command;

/// The process of node N is named `node-N`.
pub struct Nodes {
    launcher: Launcher,
    pub addresses: BTreeMap<u64, String>,
}

impl Deref for Nodes {
    type Target = Launcher;

    fn deref(&self) -> &Launcher {
        &self.launcher
    }
}

impl Nodes {
    /// Starts a group whose certificates include those of `people`, and waits until it answers.
    pub fn running(ids: &[u64], people: &str) -> Self {
        let mut nodes = Self::without_certificates();
        let init = format!("pki init pki --clusters east --people {people}");
        nodes.bare_picket(&init).succeeds();
        nodes.configure(ids);
        for id in ids {
            nodes.start_node(*id, "");
        }
        nodes.picket("policy show").eventually_succeeds();
        nodes
    }

    pub fn one() -> Self {
        Self::running(&[1], "operator")
    }

    pub fn without_certificates() -> Self {
        Self {
            launcher: Launcher::default(),
            addresses: (1..=5).map(|id| (id, free_address())).collect(),
        }
    }

    /// Gives the following commands a configuration with these nodes.
    pub fn configure(&mut self, ids: &[u64]) {
        let mut members = self.addresses.clone();
        members.retain(|id, _| ids.contains(id));
        let mesh = json!({ "pki_dir": self.path("pki"), "data_dir": self.path("data"), "coordinators": members });
        self.launcher.config = format!("picket-{ids:?}.yaml");
        self.write(&self.config, format!("mesh: {mesh}\n"));
    }

    pub fn start_node(&self, id: u64, options: &str) {
        let mut node = self.picket(&format!("coordinator --id {id} {options}"));
        self.launcher.start(&format!("node-{id}"), &mut node);
    }

    pub fn kill_node(&self, id: u64) {
        self.kill(&format!("node-{id}"));
    }

    /// Returns a command with the certificate of this person.
    pub fn as_person(&self, name: &str, line: &str) -> Command {
        let mut command = self.picket(line);
        command.env("PICKET_AS", name);
        command
    }

    /// Runs a command with `--json`. It must succeed.
    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        self.picket(line).arg("--json").json()
    }

    /// Runs a command that must fail with one line of error, and returns that.
    #[track_caller]
    pub fn refuses(&self, line: &str, reason: &str) -> String {
        let error = self.picket(line).fails(reason).stderr;
        let lines = error.lines().filter(|line| line.starts_with("picket: "));
        assert_eq!(lines.count(), 1, "the error should be one line: {error}");
        error
    }
}

/// Returns the ids of the voters in the output of `picket member ls`.
pub fn voters(view: &Value) -> Vec<u64> {
    let members = items(&view["members"]).iter();
    let voters = members.filter(|member| member["role"] == "voter");
    voters.map(|voter| voter["id"].as_u64().unwrap()).collect()
}
