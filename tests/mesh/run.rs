//! Runs a demo as a child process and gives tests access to it.

use picket::setup::wiring::Wiring;
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::Principal;
use picket_core::ports::Coordinator as _;
use picket_test_kit::{Launcher, Run as _, free_address, program_path};
use std::ffi::OsStr;
use std::ops::Deref;

/// A running demo, whose files are in the folder `run`.
pub struct DemoRun {
    launcher: Launcher,
    pub wiring: Wiring,
    pub operator: CoordinatorClient,
}

impl Deref for DemoRun {
    type Target = Launcher;

    fn deref(&self) -> &Launcher {
        &self.launcher
    }
}

impl DemoRun {
    /// Starts `picket demo` with these options, and waits until its coordinator answers.
    pub async fn start(options: &str) -> Self {
        Self::start_with(options, &[]).await
    }

    /// Same as [`Self::start`], with additional environment variables for every process.
    pub async fn start_with(options: &str, variables: &[(&str, &OsStr)]) -> Self {
        // `picket demo` starts this program.
        _ = program_path("picket-lab");
        picket_tls::install();
        let launcher = Launcher::with_config("run/picket.yaml");
        let mut demo = launcher.bare_picket(&format!("demo --seconds 300 {options}"));
        demo.args(["--listen", &free_address(), "--dir"]);
        demo.arg(launcher.path("run"));
        launcher.start_supervisor("demo", demo.envs(variables.iter().copied()));
        let connect = async || {
            let wiring = Wiring::load(&launcher.config_path())?;
            let operator = wiring.coordinator_client(&Principal::Human("operator".into()))?;
            operator.status().await?;
            anyhow::Ok((wiring, operator))
        };
        let (wiring, operator) = launcher.until("the coordinator answers", connect).await;
        Self {
            launcher,
            wiring,
            operator,
        }
    }

    /// Returns the ledger; empty while the coordinator does not answer.
    pub async fn entries(&self) -> Vec<LedgerEntry> {
        self.operator.entries(1_000).await.unwrap_or_default()
    }

    /// Checks the audit chain and the coordinator's invariants.
    pub async fn assert_nothing_is_violated(&self) {
        self.picket("audit verify").succeeds();
        let violations = self.operator.status().await.unwrap().violations;
        assert!(violations.values().all(|n| *n == 0), "{violations:?}");
    }
}
