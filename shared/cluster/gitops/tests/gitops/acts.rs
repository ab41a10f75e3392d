//! Tests how actions change files, and which changes are refused.

use crate::repository::{
    CART_MANIFEST_PATH, POLICY_PATH, TestRepository, VOLUME_PATH, cart_manifest, current_token,
    scale_action,
};
use picket_core::action::Remediation;
use picket_core::hardening::HardeningChange;
use picket_core::ids::ServiceId;
use picket_executor_conformance::{
    action_on, cart_action, expand_volume, memory_limit, renew_certificate, scale, shop_action,
    undo_of,
};

const KUSTOMIZATION_PATH: &str = "clusters/east/shop/kustomization.yaml";
const ROLLBACK: Remediation = Remediation::Rollback { to_revision: 1 };

#[tokio::test]
#[ignore = "needs git, linux"]
async fn commit_has_trailers_and_changes_one_line() {
    let repository = TestRepository::new();
    let head = repository.head();
    let receipt = repository.apply(1, &scale_action(5)).await;
    assert_eq!(
        repository.cart(),
        cart_manifest(2, 5),
        "the rest of the manifest, including comments, must be unchanged"
    );
    assert_eq!(receipt.resource_version_before, head);
    assert_eq!(receipt.resource_version_after, repository.head());
    assert_eq!(receipt.before["/spec/replicas"], 3);
    assert_eq!(receipt.after["/spec/replicas"], 5);
    assert_eq!(receipt.object.kind, "git/Deployment");
    assert_eq!(receipt.object.name, "cart");
    let message = repository.commit_message("main");
    assert_eq!(
        message.lines().collect::<Vec<_>>(),
        [
            "picket: scale east/shop/cart from 3 to 5 replicas",
            "",
            "Picket-Action-Id: act-1",
            "Picket-Act: scale",
            "Picket-Target: git/Deployment shop/cart",
            "Picket-Fencing-Token: ns:east/shop 7"
        ]
    );
    let told = repository.git_bare(&["log", "-1", "--format=%an <%ae> %ct %P", "main"]);
    assert_eq!(told, format!("picket <picket@localhost> 1700000000 {head}"));
    assert_eq!(current_token(repository.executor()).await, Some(7));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn undo_restores_bytes_and_keeps_other_changes() {
    let limit = cart_action(memory_limit("proxy", 1024));
    let repository = TestRepository::new();
    let receipt = repository.apply(1, &limit).await;
    repository.apply(2, &undo_of(&limit, &receipt)).await;
    assert_eq!(repository.cart(), cart_manifest(2, 3));
    assert!(repository.commit_message("main").contains(&format!(
        "Picket-Undoes: {}",
        receipt.resource_version_after
    )));
    // Another user changed a different field of the same file.
    let repository = TestRepository::new();
    let receipt = repository.apply(1, &limit).await;
    let theirs = repository.cart().replace("replicas: 3", "replicas: 4");
    repository.commit_cart(&theirs);
    repository.apply(2, &undo_of(&limit, &receipt)).await;
    assert_eq!(repository.cart(), cart_manifest(2, 4));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn undo_of_rollback_keeps_other_changes() {
    let repository = TestRepository::new();
    let rollback = cart_action(ROLLBACK);
    let receipt = repository.apply(1, &rollback).await;
    assert_eq!(repository.cart(), cart_manifest(1, 3));
    repository.commit_cart(&cart_manifest(1, 4));
    repository.apply(2, &undo_of(&rollback, &receipt)).await;
    assert_eq!(repository.cart(), cart_manifest(2, 4));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn undo_requires_latest_action_commit() {
    let repository = TestRepository::new();
    let receipt = repository.apply(1, &scale_action(5)).await;
    repository.apply(2, &scale_action(7)).await;
    repository.commit_cart(&cart_manifest(2, 5));
    let mut other_id = receipt.clone();
    let id_pointer = "/commit/Picket-Action-Id".to_owned();
    other_id.after.insert(id_pointer, "act-9".into());
    let mut other_commit = receipt.clone();
    other_commit.resource_version_after = "0".repeat(40);
    for (receipt, words) in [
        (receipt, "another act"),
        (other_id, "stamp"),
        (other_commit, "not on the branch"),
    ] {
        let undo = undo_of(&scale_action(5), &receipt);
        repository.assert_refuses(&undo, words).await;
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn quarantine_keeps_the_expressions_of_the_selector() {
    let repository = TestRepository::new();
    let selector =
        "matchLabels: {}\n    matchExpressions: [{key: app, operator: In, values: [cart]}]";
    let manifest = cart_manifest(2, 3).replace("matchLabels: {app: cart}", selector);
    repository.commit_cart(&manifest);
    let quarantine = cart_action(Remediation::Quarantine);
    repository.apply(1, &quarantine).await;
    let policy = repository.file(POLICY_PATH);
    assert!(
        policy.contains("matchExpressions:") && policy.contains("operator: In"),
        "{policy}"
    );
    assert!(!policy.contains("matchLabels"), "{policy}");
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn hardening_adds_and_replaces_lists_and_is_undone_after_other_edits() {
    let repository = TestRepository::new();
    let context = "        securityContext:\n          capabilities:\n            drop:";
    let original = cart_manifest(2, 3).replace(
        "proxy:1\n",
        &format!("proxy:1\n{context}\n            - NET_RAW\n"),
    );
    repository.commit_cart(&original);
    let changes = ["proxy", "cart"].map(|name| HardeningChange::DropAllCapabilities {
        container: name.into(),
    });
    let harden = cart_action(Remediation::Harden {
        changes: changes.into(),
    });
    let receipt = repository.apply(1, &harden).await;
    let text = repository.cart();
    assert_eq!(
        text.matches(&format!("{context} [ALL]\n")).count(),
        2,
        "{text}"
    );
    let edit = |text: &str| text.replace("replicas: 3", "replicas: 4");
    repository.commit_cart(&edit(&text));
    repository.apply(2, &undo_of(&harden, &receipt)).await;
    assert_eq!(repository.cart(), edit(&original));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn quarantine_is_added_to_kustomization() {
    let repository = TestRepository::new();
    let quarantine = cart_action(Remediation::Quarantine);
    let receipt = repository.apply(1, &quarantine).await;
    let policy = repository.file(POLICY_PATH);
    assert!(
        policy.starts_with("apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata:\n"),
        "{policy}"
    );
    assert!(
        policy.contains("    matchLabels:\n      app: cart\n") && !policy.contains("egress:"),
        "{policy}"
    );
    assert_eq!(
        repository.file(KUSTOMIZATION_PATH),
        "# what is delivered\nresources:\n- cart.yaml\n- volume.yaml\n- picket-quarantine-cart.yaml\n"
    );
    repository.apply(2, &undo_of(&quarantine, &receipt)).await;
    let lifted = repository.file(POLICY_PATH);
    assert!(lifted.contains("picket.dev/quarantine: lifted"), "{lifted}");
    repository.apply(3, &quarantine).await;
    assert_eq!(repository.file(POLICY_PATH), policy);
    let listed = repository.file(KUSTOMIZATION_PATH);
    assert_eq!(listed.matches("quarantine").count(), 1);
    assert_eq!(
        repository.git_bare(&["diff", "--stat", "main~3..main", "--", CART_MANIFEST_PATH]),
        "",
        "the manifest is not touched"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn rejects_unsupported_changes_with_reason() {
    let repository = TestRepository::new();
    let head = repository.head();
    for (remediation, words) in [
        (memory_limit("cart", 512), "already in the desired state"),
        (scale(2, 3), "has 3 replicas, but had 2"),
        (memory_limit("nobody", 1024), "no container"),
        (expand_volume("data-cart", 5), "already requests \"10Gi\""),
        (
            renew_certificate("cart-tls"),
            "only through the cluster's API",
        ),
    ] {
        let work = cart_action(remediation);
        repository.assert_refuses(&work, words).await;
    }
    for (cluster, name, words) in [
        ("east", "pay", "no manifest below"),
        ("east", "--all\ncart", "not a valid Kubernetes name"),
        ("west", "cart", "no entry"),
    ] {
        let service = ServiceId::new(cluster, "shop", name);
        let restart = action_on(service, Remediation::RolloutRestart);
        repository.assert_refuses(&restart, words).await;
    }
    assert_eq!(repository.head(), head);
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn rejects_files_that_are_not_for_picket_to_change() {
    let elsewhere = "namespace: other\nresources: [cart.yaml]\n";
    let opt_out = "  namespace: shop\n  labels: {picket.dev/managed: \"false\"}";
    let opted_out = cart_manifest(2, 3).replace("  namespace: shop", opt_out);
    let policy = "apiVersion: v1\nkind: NetworkPolicy\nmetadata: {name: picket-quarantine-cart}\nspec: {podSelector: {}}\n";
    let grow = scale_action(5);
    let quarantine = cart_action(Remediation::Quarantine);
    for (path, text, work, words) in [
        (KUSTOMIZATION_PATH, elsewhere, &grow, "no manifest below"),
        (CART_MANIFEST_PATH, &opted_out, &grow, "picket.dev/managed"),
        (VOLUME_PATH, policy, &quarantine, "not created by Picket"),
    ] {
        let repository = TestRepository::new();
        repository.commit_file(path, text);
        let head = repository.head();
        repository.assert_refuses(work, words).await;
        assert_eq!(repository.head(), head);
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn rollback_requires_earlier_version_of_manifest() {
    let repository = TestRepository::new();
    let pay = cart_manifest(1, 3).replace("name: cart", "name: pay");
    let files = [
        ("clusters/east/shop/pay.yaml", pay.as_str()),
        (KUSTOMIZATION_PATH, "resources: [cart.yaml, pay.yaml]\n"),
    ];
    repository.commit("moved", &files);
    let [pay, cart] = ["pay", "cart"].map(|name| shop_action(name, ROLLBACK));
    repository
        .assert_refuses(&pay, "no other pod template")
        .await;
    repository.apply(1, &cart).await;
    // A second rollback must not roll forward.
    repository
        .assert_refuses(&cart, "already rolled back")
        .await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn rollback_skips_restart_commits() {
    let repository = TestRepository::new();
    let restart = cart_action(Remediation::RolloutRestart);
    let rollback = cart_action(ROLLBACK);
    repository.apply(1, &restart).await;
    repository.apply(2, &rollback).await;
    assert_eq!(repository.cart(), cart_manifest(1, 3));
    repository.apply(3, &restart).await;
    repository
        .assert_refuses(&rollback, "already rolled back")
        .await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn changes_a_native_sidecar() {
    let repository = TestRepository::new();
    let with_sidecar = |limit: &str| {
        let mesh = format!("{{name: mesh, resources: {{limits: {{memory: {limit}}}}}}}");
        cart_manifest(2, 3).replace(
            "containers:",
            &format!("initContainers: [{mesh}]\n      containers:"),
        )
    };
    repository.commit_cart(&with_sidecar("64Mi"));
    let limit = cart_action(memory_limit("mesh", 96));
    repository.apply(1, &limit).await;
    assert_eq!(repository.cart(), with_sidecar("96Mi"));
}
