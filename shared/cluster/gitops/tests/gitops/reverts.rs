//! Tests `revert_change` through git.

use crate::repository::{CART_MANIFEST_PATH, TestRepository};
use picket_core::action::Remediation;
use picket_core::change::{ChangedObject, FieldChange, FieldPath, FieldValue, PathStep};
use picket_core::ports::PortResult;
use picket_core::proposal::Work;
use picket_core::revert::Revert;
use picket_executor_conformance::{ExecutorFixture, FixtureSteps as _, cart_action};
use picket_gitops::GitOpsExecutor;
use serde_json::{Value, json};

const PATH: &str = "clusters/east/shop/web.yaml";

fn manifest(kind: &str, body: &str) -> String {
    format!("apiVersion: v1\nkind: {kind}\nmetadata:\n  name: web\n{body}")
}

fn revert(kind: &str, path: [&str; 2], before: &Value, after: &Value) -> Work {
    let revert = Revert {
        object: ChangedObject {
            kind: kind.into(),
            namespace: "shop".into(),
            name: "web".into(),
            uid: "u".into(),
        },
        state: String::new(),
        fields: vec![FieldChange {
            path: FieldPath(path.map(|key| PathStep::Key(key.into())).into()),
            before: FieldValue::Json(before.to_string()),
            after: FieldValue::Json(after.to_string()),
        }],
        needs_restart: kind == "ConfigMap",
    };
    cart_action(Remediation::RevertChange { revert })
}

struct RevertFixture(TestRepository, Work);

impl RevertFixture {
    fn new(text: &str, work: Work) -> Self {
        let repository = TestRepository::new();
        let listed = (
            "clusters/east/shop/kustomization.yaml",
            "resources: [cart.yaml, web.yaml]\n",
        );
        repository.commit("the change", &[(PATH, text), listed]);
        Self(repository, work)
    }

    fn of_config_map() -> Self {
        let (before, after) = (json!("pool: 9\n\nlog: on\n"), json!("pool: 0\n"));
        Self::new(
            &manifest("ConfigMap", "data:\n  app: |\n    pool: 0\n"),
            revert("ConfigMap", ["data", "app"], &before, &after),
        )
    }

    async fn reverted_file(&self) -> PortResult<String> {
        let before = self.prepare_action().await?;
        self.execute_action(&before).await?;
        Ok(self.0.file(PATH))
    }
}

impl ExecutorFixture for RevertFixture {
    type Executor = GitOpsExecutor;

    fn executor(&self) -> GitOpsExecutor {
        self.0.executor()
    }

    fn act(&self) -> Work {
        self.1.clone()
    }

    async fn state(&self) -> Value {
        json!(self.0.read_file(PATH))
    }

    async fn changes(&self) -> u64 {
        self.0.commit_count(&[PATH])
    }

    async fn change_externally(&self) {
        let text = manifest("ConfigMap", "data:\n  app: other\n");
        self.0.commit_file(PATH, &text);
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn revert_passes_conformance_suite() {
    picket_executor_conformance::run_suite(|| async { RevertFixture::of_config_map() }).await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn config_map_and_restart_are_one_commit() {
    let fixture = RevertFixture::of_config_map();
    let commits = fixture.0.commit_count(&[PATH, CART_MANIFEST_PATH]);
    assert_eq!(
        fixture.reverted_file().await.unwrap(),
        manifest("ConfigMap", "data:\n  app: |\n    pool: 9\n\n    log: on\n")
    );
    let workload = fixture.0.cart();
    assert!(workload.contains("restartedAt"), "{workload}");
    let now = fixture.0.commit_count(&[PATH, CART_MANIFEST_PATH]);
    assert_eq!(now, commits + 1);
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn writes_only_the_changed_values_and_only_if_git_has_the_change() {
    let port = |target: u32| json!({"port": 80, "protocol": "TCP", "targetPort": target});
    let service = |ports: &str| manifest("Service", &format!("spec:\n  ports:\n{ports}"));
    let work = |before: Value| revert("Service", ["spec", "ports"], &before, &json!([port(8081)]));
    let changed = service("  - port: 80 # public\n    targetPort: 8081\n");
    let earlier = changed.replace("8081", "8080");

    let fixture = RevertFixture::new(&changed, work(json!([port(8080)])));
    assert_eq!(fixture.reverted_file().await.unwrap(), earlier);

    let fixture = RevertFixture::new(&changed, work(json!([{"port": 80}, {"port": 90}])));
    let longer = service("  - port: 80\n  - port: 90\n");
    assert_eq!(fixture.reverted_file().await.unwrap(), longer);

    let fixture = RevertFixture::new(&earlier, work(json!([port(8080)])));
    let error = fixture.reverted_file().await.unwrap_err().to_string();
    assert!(error.contains("sync the branch"), "{error}");
}
