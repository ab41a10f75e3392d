//! Runs the common conformance suite for each kind of action.

use crate::repository::{
    CART_MANIFEST_PATH, POLICY_PATH, TestRepository, VOLUME_PATH, cart_manifest,
};
use picket_core::action::Remediation;
use picket_core::hardening::HardeningChange;
use picket_core::proposal::Work;
use picket_executor_conformance::{
    ExecutorFixture, cart_action, cpu_request, expand_volume, memory_limit, scale,
};
use picket_gitops::GitOpsExecutor;
use serde_json::{Value, json};

struct ActionFixture {
    repository: TestRepository,
    remediation: Remediation,
}

impl ActionFixture {
    const fn file(&self) -> &'static str {
        match self.remediation {
            Remediation::ExpandVolume { .. } => VOLUME_PATH,
            Remediation::Quarantine => POLICY_PATH,
            _ => CART_MANIFEST_PATH,
        }
    }
}

impl ExecutorFixture for ActionFixture {
    type Executor = GitOpsExecutor;

    fn executor(&self) -> GitOpsExecutor {
        self.repository.executor()
    }

    fn act(&self) -> Work {
        cart_action(self.remediation.clone())
    }

    async fn state(&self) -> Value {
        // A NetworkPolicy whose quarantine was undone has no effect, so it counts as a missing
        // file.
        json!(
            self.repository
                .read_file(self.file())
                .filter(|text| !text.contains("picket.dev/quarantine: lifted"))
        )
    }

    async fn changes(&self) -> u64 {
        self.repository.commit_count(&[self.file()])
    }

    async fn change_externally(&self) {
        let state = self.repository.read_file(self.file());
        let text = match self.remediation {
            Remediation::ExpandVolume { .. } => {
                let text = state.unwrap().replace("storage: 10Gi", "storage: 15Gi");
                text.replace("storage: 20Gi", "storage: 30Gi")
            }
            Remediation::Quarantine => {
                let new =
                    "kind: NetworkPolicy\nmetadata: {name: picket-quarantine-cart}\nspec: {}\n";
                state.unwrap_or(new.into()).replace("Egress", "Ingress")
            }
            _ => {
                let text = cart_manifest(7, 4).replace("512Mi", "640Mi");
                text.replace("250m", "300m")
            }
        };
        self.repository.commit_file(self.file(), &text);
    }
}

async fn run_conformance_suite(remediation: Remediation) {
    picket_executor_conformance::run_suite(|| async {
        ActionFixture {
            repository: TestRepository::new(),
            remediation: remediation.clone(),
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn restart_passes_conformance_suite() {
    run_conformance_suite(Remediation::RolloutRestart).await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn rollback_passes_conformance_suite() {
    run_conformance_suite(Remediation::Rollback { to_revision: 1 }).await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn scaling_passes_conformance_suite() {
    run_conformance_suite(scale(3, 5)).await;
}

#[tokio::test]
#[ignore = "needs git, linux, --thorough"]
async fn memory_limit_change_passes_conformance_suite() {
    run_conformance_suite(memory_limit("cart", 1024)).await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn resource_change_passes_conformance_suite() {
    run_conformance_suite(Remediation::SetResources {
        container: "cart".into(),
        cpu_request_millicores: 1500,
        memory_bytes: 768 << 20,
    })
    .await;
}

#[tokio::test]
#[ignore = "needs git, linux, --thorough"]
async fn request_change_passes_conformance_suite() {
    run_conformance_suite(cpu_request("cart", 250, 125)).await;
}

#[tokio::test]
#[ignore = "needs git, linux, --thorough"]
async fn hardening_passes_conformance_suite() {
    let changes = vec![HardeningChange::NoTokenMount];
    run_conformance_suite(Remediation::Harden { changes }).await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn volume_expansion_passes_conformance_suite() {
    run_conformance_suite(expand_volume("data-cart", 20)).await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn quarantine_passes_conformance_suite() {
    run_conformance_suite(Remediation::Quarantine).await;
}
