//! Tests how actions change files, and which changes are refused.

use crate::repository::{
    CART_MANIFEST_PATH, NOW, TestRepository, action_on_service, cart_action, cart_manifest,
    scale_action,
};
use picket_core::action::Remediation;
use picket_core::hardening::HardeningChange;
use picket_core::outcome::Receipt;
use picket_core::ports::{PortError, RemediationExecutor as _};
use picket_core::proposal::Work;
use picket_executor_conformance::signed_claim;

pub async fn prepare_and_execute(
    repository: &TestRepository,
    entry: &str,
    token: u64,
    work: &Work,
) -> Receipt {
    let executor = repository.executor();
    let before = executor.prepare(work).await.unwrap();
    executor
        .execute(&signed_claim(entry, work, token), &before, NOW)
        .await
        .unwrap()
}

pub fn undo_of_action(work: &Work, receipt: &Receipt) -> Work {
    Work::Undo {
        action: work.action().clone(),
        receipt: receipt.clone(),
    }
}

pub async fn refusal_reason(repository: &TestRepository, work: &Work) -> String {
    match repository.executor().prepare(work).await {
        Err(PortError::Refused { why, .. }) => why,
        other => panic!("{work:?}: {other:?}"),
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn commit_has_trailers_and_changes_one_line() {
    let repository = TestRepository::new();
    let head = repository.head();
    let receipt = prepare_and_execute(&repository, "act-1", 7, &scale_action(5)).await;
    assert_eq!(
        repository.read_file(CART_MANIFEST_PATH).unwrap(),
        cart_manifest(2, 5),
        "the rest of the manifest, including comments, must be unchanged"
    );
    assert_eq!(
        (
            receipt.resource_version_before.as_str(),
            receipt.resource_version_after.as_str()
        ),
        (head.as_str(), repository.head().as_str())
    );
    assert_eq!(
        (
            &receipt.before["/spec/replicas"],
            &receipt.after["/spec/replicas"]
        ),
        (&3.into(), &5.into())
    );
    assert_eq!(
        (receipt.object.kind.as_str(), receipt.object.name.as_str()),
        ("git/Deployment", "cart")
    );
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
    assert_eq!(
        repository
            .executor()
            .prepare(&cart_action(Remediation::RolloutRestart))
            .await
            .unwrap()
            .token
            .map(|t| t.0),
        Some(7)
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn undo_restores_bytes_and_keeps_other_changes() {
    let limit = cart_action(Remediation::SetMemoryLimit {
        container: "proxy".into(),
        limit_bytes: 1 << 30,
    });
    let repository = TestRepository::new();
    let receipt = prepare_and_execute(&repository, "act-1", 7, &limit).await;
    prepare_and_execute(&repository, "act-2", 8, &undo_of_action(&limit, &receipt)).await;
    assert_eq!(
        repository.read_file(CART_MANIFEST_PATH).unwrap(),
        cart_manifest(2, 3)
    );
    assert!(repository.commit_message("main").contains(&format!(
        "Picket-Undoes: {}",
        receipt.resource_version_after
    )));
    // Another user changed a different field of the same file.
    let repository = TestRepository::new();
    let receipt = prepare_and_execute(&repository, "act-1", 7, &limit).await;
    let theirs = repository
        .read_file(CART_MANIFEST_PATH)
        .unwrap()
        .replace("replicas: 3", "replicas: 4");
    repository.commit("by hand", &[(CART_MANIFEST_PATH, &theirs)]);
    prepare_and_execute(&repository, "act-2", 8, &undo_of_action(&limit, &receipt)).await;
    assert_eq!(
        repository.read_file(CART_MANIFEST_PATH).unwrap(),
        cart_manifest(2, 4)
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn undo_of_rollback_keeps_other_changes() {
    let (repository, rollback) = (
        TestRepository::new(),
        cart_action(Remediation::Rollback { to_revision: 1 }),
    );
    let receipt = prepare_and_execute(&repository, "act-1", 7, &rollback).await;
    assert_eq!(
        repository.read_file(CART_MANIFEST_PATH).unwrap(),
        cart_manifest(1, 3)
    );
    repository.commit("by hand", &[(CART_MANIFEST_PATH, &cart_manifest(1, 4))]);
    prepare_and_execute(
        &repository,
        "act-2",
        8,
        &undo_of_action(&rollback, &receipt),
    )
    .await;
    assert_eq!(
        repository.read_file(CART_MANIFEST_PATH).unwrap(),
        cart_manifest(2, 4)
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn undo_requires_latest_action_commit() {
    let repository = TestRepository::new();
    let receipt = prepare_and_execute(&repository, "act-1", 7, &scale_action(5)).await;
    prepare_and_execute(&repository, "act-2", 8, &scale_action(7)).await;
    repository.commit("by hand", &[(CART_MANIFEST_PATH, &cart_manifest(2, 5))]);
    assert!(
        refusal_reason(&repository, &undo_of_action(&scale_action(5), &receipt))
            .await
            .contains("another act")
    );
    let mut strange = receipt.clone();
    strange
        .after
        .insert("/commit/Picket-Action-Id".into(), "act-9".into());
    assert!(
        refusal_reason(&repository, &undo_of_action(&scale_action(5), &strange))
            .await
            .contains("stamp")
    );
    strange = receipt;
    strange.resource_version_after = "0".repeat(40);
    assert!(
        refusal_reason(&repository, &undo_of_action(&scale_action(5), &strange))
            .await
            .contains("not on the branch")
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn quarantine_keeps_the_expressions_of_the_selector() {
    let repository = TestRepository::new();
    let selector =
        "matchLabels: {}\n    matchExpressions: [{key: app, operator: In, values: [cart]}]";
    let manifest = cart_manifest(2, 3).replace("matchLabels: {app: cart}", selector);
    repository.commit(
        "select by an expression",
        &[(CART_MANIFEST_PATH, &manifest)],
    );
    prepare_and_execute(
        &repository,
        "act-1",
        7,
        &cart_action(Remediation::Quarantine),
    )
    .await;
    let policy = repository
        .read_file("clusters/east/shop/picket-quarantine-cart.yaml")
        .unwrap();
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
    repository.commit("by hand", &[(CART_MANIFEST_PATH, &original)]);
    let changes = ["proxy", "cart"].map(|name| HardeningChange::DropAllCapabilities {
        container: name.into(),
    });
    let harden = cart_action(Remediation::Harden {
        changes: changes.into(),
    });
    let receipt = prepare_and_execute(&repository, "act-1", 7, &harden).await;
    let text = repository.read_file(CART_MANIFEST_PATH).unwrap();
    assert_eq!(
        text.matches(&format!("{context} [ALL]\n")).count(),
        2,
        "{text}"
    );
    let edit = |text: &str| text.replace("replicas: 3", "replicas: 4");
    repository.commit("by hand", &[(CART_MANIFEST_PATH, &edit(&text))]);
    prepare_and_execute(&repository, "act-2", 8, &undo_of_action(&harden, &receipt)).await;
    assert_eq!(
        repository.read_file(CART_MANIFEST_PATH),
        Some(edit(&original))
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn quarantine_is_added_to_kustomization() {
    let (repository, quarantine) = (TestRepository::new(), cart_action(Remediation::Quarantine));
    let receipt = prepare_and_execute(&repository, "act-1", 7, &quarantine).await;
    let policy = repository
        .read_file("clusters/east/shop/picket-quarantine-cart.yaml")
        .unwrap();
    assert!(
        policy.starts_with("apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata:\n"),
        "{policy}"
    );
    assert!(
        policy.contains("    matchLabels:\n      app: cart\n") && !policy.contains("egress:"),
        "{policy}"
    );
    let kustomization = "clusters/east/shop/kustomization.yaml";
    assert_eq!(
        repository.read_file(kustomization).unwrap(),
        "# what is delivered\nresources:\n- cart.yaml\n- volume.yaml\n- picket-quarantine-cart.yaml\n"
    );
    prepare_and_execute(
        &repository,
        "act-2",
        8,
        &undo_of_action(&quarantine, &receipt),
    )
    .await;
    assert!(
        repository
            .read_file("clusters/east/shop/picket-quarantine-cart.yaml")
            .unwrap()
            .contains("picket.dev/quarantine: lifted")
    );
    prepare_and_execute(&repository, "act-3", 9, &quarantine).await;
    assert_eq!(
        repository
            .read_file("clusters/east/shop/picket-quarantine-cart.yaml")
            .unwrap(),
        policy
    );
    assert_eq!(
        repository
            .read_file(kustomization)
            .unwrap()
            .matches("quarantine")
            .count(),
        1
    );
    assert_eq!(
        repository.git_bare(&["diff", "--stat", "main~3..main", "--", CART_MANIFEST_PATH]),
        "",
        "the manifest is not touched"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn rejects_unsupported_changes_with_reason() {
    let folder = |file: &str| format!("clusters/east/shop/{file}");
    let cases: Vec<(&str, String, String, Work)> = vec![
        (
            "no manifest below",
            folder("x.yaml"),
            String::new(),
            action_on_service("pay", Remediation::RolloutRestart),
        ),
        (
            "no manifest below",
            folder("kustomization.yaml"),
            "namespace: other\nresources: [cart.yaml]\n".into(),
            scale_action(5),
        ),
        (
            "picket.dev/managed",
            CART_MANIFEST_PATH.into(),
            cart_manifest(2, 3).replace(
                "  namespace: shop",
                "  namespace: shop\n  labels: {picket.dev/managed: \"false\"}",
            ),
            scale_action(5),
        ),
        (
            "already in the desired state",
            folder("x.yaml"),
            String::new(),
            cart_action(Remediation::SetMemoryLimit {
                container: "cart".into(),
                limit_bytes: 512 << 20,
            }),
        ),
        (
            "has 3 replicas, but had 2",
            folder("x.yaml"),
            String::new(),
            cart_action(Remediation::Scale {
                replicas: 3,
                from: 2,
            }),
        ),
        (
            "no container",
            folder("x.yaml"),
            String::new(),
            cart_action(Remediation::SetMemoryLimit {
                container: "nobody".into(),
                limit_bytes: 1 << 30,
            }),
        ),
        (
            "already requests \"10Gi\"",
            folder("x.yaml"),
            String::new(),
            cart_action(Remediation::ExpandVolume {
                claim: "data-cart".into(),
                size_bytes: 5 << 30,
            }),
        ),
        (
            "only through the cluster's API",
            folder("x.yaml"),
            String::new(),
            cart_action(Remediation::RenewCertificate {
                secret: "cart-tls".into(),
            }),
        ),
        (
            "not created by Picket",
            folder("volume.yaml"),
            "apiVersion: v1\nkind: NetworkPolicy\nmetadata: {name: picket-quarantine-cart}\nspec: {podSelector: {}}\n"
                .into(),
            cart_action(Remediation::Quarantine),
        ),
        (
            "not a valid Kubernetes name",
            folder("x.yaml"),
            String::new(),
            action_on_service("--all\ncart", Remediation::RolloutRestart),
        ),
    ];
    for (words, path, text, work) in cases {
        let repository = TestRepository::new();
        repository.commit("by hand", &[(&path, &text)]);
        let head = repository.head();
        let why = refusal_reason(&repository, &work).await;
        assert!(why.contains(words), "{words}: {why}");
        assert_eq!(repository.head(), head);
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn rollback_requires_earlier_version_of_manifest() {
    let repository = TestRepository::new();
    repository.commit(
        "moved",
        &[
            (
                "clusters/east/shop/pay.yaml",
                &cart_manifest(1, 3).replace("name: cart", "name: pay"),
            ),
            (
                "clusters/east/shop/kustomization.yaml",
                "resources: [cart.yaml, pay.yaml]\n",
            ),
        ],
    );
    let why = refusal_reason(
        &repository,
        &action_on_service("pay", Remediation::Rollback { to_revision: 1 }),
    )
    .await;
    assert!(why.contains("no other pod template"), "{why}");
    prepare_and_execute(
        &repository,
        "act-1",
        7,
        &cart_action(Remediation::Rollback { to_revision: 1 }),
    )
    .await;
    let why = refusal_reason(
        &repository,
        &cart_action(Remediation::Rollback { to_revision: 1 }),
    )
    .await;
    assert!(
        why.contains("already rolled back"),
        "must not roll forward: {why}"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_namespace_without_an_entry_is_not_touched() {
    let repository = TestRepository::new();
    let elsewhere = Work::Do {
        action: picket_core::action::Action {
            service: picket_core::ids::ServiceId::new("west", "shop", "cart"),
            remediation: Remediation::RolloutRestart,
        },
    };
    assert!(
        refusal_reason(&repository, &elsewhere)
            .await
            .contains("no entry")
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn rollback_skips_restart_commits() {
    let (repository, restart) = (
        TestRepository::new(),
        cart_action(Remediation::RolloutRestart),
    );
    let rollback = cart_action(Remediation::Rollback { to_revision: 1 });
    prepare_and_execute(&repository, "act-1", 7, &restart).await;
    prepare_and_execute(&repository, "act-2", 8, &rollback).await;
    assert_eq!(
        repository.read_file(CART_MANIFEST_PATH).unwrap(),
        cart_manifest(1, 3)
    );
    prepare_and_execute(&repository, "act-3", 9, &restart).await;
    assert!(
        refusal_reason(&repository, &rollback)
            .await
            .contains("already rolled back")
    );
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
    repository.commit("mesh", &[(CART_MANIFEST_PATH, &with_sidecar("64Mi"))]);
    let limit = cart_action(Remediation::SetMemoryLimit {
        container: "mesh".into(),
        limit_bytes: 96 << 20,
    });
    prepare_and_execute(&repository, "act-1", 7, &limit).await;
    assert_eq!(
        repository.read_file(CART_MANIFEST_PATH).unwrap(),
        with_sidecar("96Mi")
    );
}
