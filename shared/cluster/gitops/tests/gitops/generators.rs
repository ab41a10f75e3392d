//! Tests the edits of a HelmRelease that takes its values from a ConfigMap.

use crate::layouts::{ROLLBACK, apply, change, with_case};
use crate::repository::TestRepository;
use picket_core::action::Remediation;
use picket_executor_conformance::{cpu_request, memory_limit, scale};
use picket_gitops::LocalChange;

const CASE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../../tests/fixtures/cases/65-flux-values-from-a-generator/repo"
);
const VALUES: &str = "apps/cart/values.yaml";
const RELEASE: &str = "apps/cart/release.yaml";
const KUSTOMIZATION: &str = "apps/cart/kustomization.yaml";
const OWNER: &str = "clusters/production/apps.yaml";
const SCALE: Remediation = scale(0, 5);

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{CASE}/{path}")).unwrap()
}

fn reported_case() -> TestRepository {
    with_case(
        CASE,
        &[
            VALUES,
            RELEASE,
            KUSTOMIZATION,
            OWNER,
            "apps/cart/references.yaml",
            "clusters/production/source.yaml",
            "charts/cart/Chart.yaml",
            "charts/cart/values.yaml",
            "charts/cart/templates/deployment.yaml",
        ],
    )
}

async fn repair(repository: &TestRepository, remediation: Remediation) -> Vec<String> {
    let change = LocalChange {
        namespace: "shop".into(),
        ..change(repository, "clusters/production", "cart", remediation)
    };
    apply(repository, change).await
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn an_edit_changes_the_line_that_holds_the_value() {
    let repository = reported_case();
    let requests = "  requests:\n    cpu: 800m\n";
    for tag in ["1.7.1", "1.8.0"] {
        let values = format!(
            "{}{requests}image: registry.example.com/cart:{tag}\n",
            read(VALUES)
        );
        repository.commit("release", &[(VALUES, &values)]);
    }
    assert_eq!(
        repair(&repository, ROLLBACK).await,
        [VALUES, "image: registry.example.com/cart:1.7.1"]
    );
    assert_eq!(
        repair(&repository, memory_limit("cart", 512)).await,
        [VALUES, "memory: 512Mi"]
    );
    let halved = repair(&repository, cpu_request("cart", 800, 400)).await;
    assert_eq!(halved, [VALUES, "cpu: 400m"]);
    // A number in the file would hide later changes of the variable.
    let scaled = repair(&repository, SCALE).await;
    assert!(
        scaled[0] == OWNER && scaled[1].contains(r#"CART_REPLICAS: "5""#),
        "{scaled:?}"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_missing_key_joins_the_other_values() {
    let file = "apps/cart/production.yaml";
    let values = "host: cart.${DOMAIN}\n";
    let generated = read(KUSTOMIZATION).replace("[values.yaml]", "[values.yaml=production.yaml]");
    let unhashed = format!("{generated}generatorOptions: {{disableNameSuffixHash: true}}\n");
    let listed = "namespace: shop\nresources: [release.yaml, production.yaml]\n";
    let manifest = format!(
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: cart-values}}\ndata:\n  values.yaml: |\n    {values}"
    );
    for (kustomization, text) in [
        (&*generated, values),
        (&unhashed, values),
        (listed, &manifest),
    ] {
        let repository = reported_case();
        repository.commit("layout", &[(KUSTOMIZATION, kustomization), (file, text)]);
        assert_eq!(repair(&repository, SCALE).await, [file, "replicas: 5"]);
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn values_that_another_release_reads_stay() {
    let both = format!(
        "{0}---\n{1}",
        read(RELEASE),
        read(RELEASE).replace("name: cart\n", "name: pay\n")
    );
    let template = "charts/cart/templates/deployment.yaml";
    let named = read(template).replace("{ name: cart }", "{ name: {{ .Release.Name }} }");
    for has_hash in [true, false] {
        let options = format!(
            "generatorOptions: {{disableNameSuffixHash: {}}}\n",
            !has_hash
        );
        let kustomization = read(KUSTOMIZATION) + &options;
        let repository = reported_case();
        repository.commit(
            "a second release",
            &[
                (RELEASE, &both),
                (template, &named),
                (KUSTOMIZATION, &kustomization),
            ],
        );
        assert_eq!(
            repair(&repository, memory_limit("cart", 512)).await[0],
            RELEASE
        );
    }
}
