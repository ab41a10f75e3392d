//! Tests that each claim takes effect at most once, despite crashes, races and forged commits.

use crate::repository::{
    CART_MANIFEST_PATH, NOW, ScaleSteps as _, TestRepository, cart_manifest, current_token,
    scale_action,
};
use crate::ssh::generate_key;
use picket_core::ports::{ActionEffectStatus, PortError, RemediationExecutor as _};
use picket_core::scope::FencingToken;
use picket_executor_conformance::{
    ExecutorSteps as _, assert_refused, assert_unknown, cart_action, memory_limit,
};
use picket_gitops::{GitOpsError, GitOpsExecutor, GitOpsSettings};
use std::assert_matches;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::Duration;

fn install_hook(repository: &TestRepository, name: &str, script: &str) -> std::path::PathBuf {
    let hook = repository.bare_path().join("hooks").join(name);
    std::fs::create_dir_all(hook.parent().unwrap()).unwrap();
    std::fs::write(&hook, format!("#!/bin/sh\n{script}\n")).unwrap();
    std::fs::set_permissions(&hook, std::fs::Permissions::from_mode(0o755)).unwrap();
    hook
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn exactly_one_concurrent_push_wins() {
    for _ in 0..5 {
        let repository = TestRepository::new();
        let [a, b] =
            ["a", "b"].map(|state| repository.executor_with(&repository.settings(), state));
        let limit = cart_action(memory_limit("cart", 1024));
        let before_a = a.prepare_scale().await.unwrap();
        let before_b = b.prepare(&limit).await.unwrap();
        let (first, second) = tokio::join!(
            a.execute_scale(&before_a),
            b.execute_as("act-2", &limit, 8, &before_b)
        );
        assert_ne!(first.is_ok(), second.is_ok(), "{first:?} {second:?}");
        let proof_b = b.prove_as("act-2", &limit, 8, &before_b).await;
        let proof_a = a.prove_scale(&before_a).await;
        for (answer, proof) in [(first, proof_a), (second, proof_b)] {
            if let Err(error) = answer {
                assert_matches!(error, PortError::Conflict { .. });
                assert_eq!(proof, Ok(ActionEffectStatus::Absence));
            } else {
                assert_matches!(proof, Ok(ActionEffectStatus::Effect(_)));
            }
        }
        assert_eq!(repository.commit_count(&[CART_MANIFEST_PATH]), 3);
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn reports_correct_outcome_after_crash_at_any_point() {
    let (mut landed, mut lost) = (0, 0);
    for step in 0..24_u64 {
        let repository = TestRepository::new();
        let before = repository.executor().prepare_scale().await.unwrap();
        let executor = repository.executor();
        // The future is dropped at an arbitrary point, which also terminates its git processes.
        let lifetime = Duration::from_millis(step * 4);
        let answer = tokio::time::timeout(lifetime, executor.execute_scale(&before)).await;
        drop(executor);
        // The server of a local repository is a child of its client, and may have died with a lock.
        for lock in ["refs/heads/main.lock", "HEAD.lock"] {
            drop(std::fs::remove_file(repository.bare_path().join(lock)));
        }
        let proof = repository.executor().prove_scale(&before).await.unwrap();
        match &proof {
            ActionEffectStatus::Effect(receipt) => {
                assert_eq!(repository.cart(), cart_manifest(2, 5));
                if let Ok(answer) = answer {
                    assert_eq!(*receipt, answer.unwrap());
                }
                landed += 1;
            }
            ActionEffectStatus::Absence => {
                assert!(
                    answer.is_err(),
                    "`prove` must not report a completed push as absent: {answer:?}"
                );
                assert_eq!(repository.cart(), cart_manifest(2, 3));
                lost += 1;
            }
            ActionEffectStatus::Neither(why) => panic!("{why}"),
        }
        let changes = || repository.commit_count(&[CART_MANIFEST_PATH]);
        let state = (repository.cart(), changes());
        drop(repository.executor().execute_scale(&before).await);
        assert_eq!(
            (repository.cart(), changes()),
            state,
            "executing the claim again after `prove` must not change the manifest"
        );
        assert_eq!(repository.executor().prove_scale(&before).await, Ok(proof));
    }
    assert!(
        lost > 0 && landed + lost == 24,
        "{landed} landed, {lost} did not"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn executes_from_fresh_mirror() {
    let repository = TestRepository::new();
    let before = repository.executor().prepare_scale().await.unwrap();
    let elsewhere = repository.executor_with(&repository.settings(), "elsewhere");
    let receipt = elsewhere.execute_scale(&before).await.unwrap();
    let again = repository.executor().execute_scale(&before).await.unwrap();
    assert_eq!(
        again, receipt,
        "a repeated push must create the same commit and return the same receipt"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn finds_action_commit_behind_later_commits() {
    let repository = TestRepository::new();
    let executor = repository.executor();
    let before = executor.prepare_scale().await.unwrap();
    let receipt = executor.execute_scale(&before).await.unwrap();
    repository.commit_cart(&cart_manifest(3, 9));
    let proof = executor.prove_scale(&before).await.unwrap();
    assert_eq!(proof, ActionEffectStatus::Effect(receipt));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn push_outcome_is_unknown_after_history_rewrite() {
    let repository = TestRepository::new();
    let executor = repository.executor();
    let before = executor.prepare_scale().await.unwrap();
    repository.rewrite_last_commit();
    let proof = executor.prove_scale(&before).await.unwrap();
    assert_unknown(&proof, "rewritten");
    let late = executor.execute_scale(&before).await;
    assert_matches!(late, Err(PortError::Conflict { .. }));
    repository.git_bare(&["update-ref", "-d", "refs/heads/main"]);
    let proof = executor.prove_scale(&before).await.unwrap();
    assert_unknown(&proof, "does not exist");
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn ignores_forged_action_id_and_fence_trailers() {
    let repository = TestRepository::new();
    let executor = repository.executor();
    let before = executor.prepare_scale().await.unwrap();
    let forged = "picket: scale\n\nPicket-Action-Id: act-1\nPicket-Act: scale\nPicket-Fencing-Token: ns:east/shop 99\n";
    repository.commit(forged, &[(CART_MANIFEST_PATH, &cart_manifest(2, 5))]);
    let proof = executor.prove_scale(&before).await.unwrap();
    assert_unknown(&proof, "has the entry's id");
    assert_eq!(current_token(executor).await, None);
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn fences_are_per_namespace_and_persistent() {
    let repository = TestRepository::new();
    let mut settings = repository.settings();
    settings.entries[0].namespaces.push("pay".into());
    let executor = repository.executor_with(&settings, "state");
    executor.fence_all(FencingToken(9)).await.unwrap();
    let message = repository.commit_message("main");
    assert!(
        message.contains("Picket-Fencing-Token: ns:east/shop 9")
            && message.contains("Picket-Fencing-Token: ns:east/pay 9"),
        "{message}"
    );
    let fenced = repository.head();
    let work = scale_action(5);
    executor.fence(&work, FencingToken(8)).await.unwrap();
    drop(executor);
    let executor = repository.executor_with(&settings, "another");
    executor.fence_all(FencingToken(9)).await.unwrap();
    assert_eq!(
        repository.head(),
        fenced,
        "an existing fence is not raised again"
    );
    assert_eq!(
        repository.git_bare(&["diff", "--stat", "main~1", "main"]),
        "",
        "a fence changes no file"
    );
    executor.fence(&work, FencingToken(12)).await.unwrap();
    assert_eq!(current_token(executor).await, Some(12));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn protected_branch_refuses_with_reason() {
    let repository = TestRepository::new();
    let before = repository.executor().prepare_scale().await.unwrap();
    let hook = install_hook(
        &repository,
        "pre-receive",
        "echo 'main is frozen' >&2\nexit 1",
    );
    let answer = repository.executor().execute_scale(&before).await;
    assert_refused(&answer, "main is frozen");
    // The server refuses the fence commit too, so `prove` must return an error that can be retried.
    let proof = repository.executor().prove_scale(&before).await;
    assert_matches!(proof, Err(PortError::Unavailable { .. }));
    std::fs::remove_file(&hook).unwrap();
    let proof = repository.executor().prove_scale(&before).await.unwrap();
    assert_eq!(proof, ActionEffectStatus::Absence);
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn detects_push_that_landed_despite_timeout() {
    let repository = TestRepository::new();
    let before = repository.executor().prepare_scale().await.unwrap();
    // The branch has moved, but the response never arrives.
    install_hook(&repository, "post-receive", "exec sleep 60");
    let mut settings = repository.settings();
    settings.git_timeout_s = 2;
    let executor = repository.executor_with(&settings, "state");
    let answer = executor.execute_scale(&before).await;
    assert_matches!(answer, Err(PortError::Timeout { .. }));
    let proof = executor.prove_scale(&before).await.unwrap();
    assert_matches!(proof, ActionEffectStatus::Effect(_));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn removes_stale_git_lock() {
    let repository = TestRepository::new();
    repository.executor().prepare_scale().await.unwrap();
    let mut copies = std::fs::read_dir(repository.path().join("state"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let copy = copies.find(|path| path.join("refs").is_dir()).unwrap();
    repository.commit_file("README.md", "two carts\n");
    std::fs::write(copy.join("refs/picket/head.lock"), "").unwrap();
    let before = repository.executor().prepare_scale().await.unwrap();
    assert_eq!(before.resource_version, repository.head());
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn open_rejects_locked_directory_and_bad_settings() {
    let repository = TestRepository::new();
    let _held = repository.executor();
    let good = repository.settings();
    let state = repository.path().join("state");
    let open = |settings: &GitOpsSettings| {
        GitOpsExecutor::open(settings, &"east".into(), &state, Arc::new(|| NOW))
    };
    assert!(matches!(open(&good), Err(GitOpsError::Locked(_))));
    let mut settings = repository.settings();
    settings.entries[0].branch = "..".into();
    assert!(
        matches!(open(&settings), Err(GitOpsError::Settings(problem)) if problem.key == "entries[0].branch")
    );
}

#[tokio::test]
#[ignore = "needs git, sshd, linux"]
async fn ignores_unsigned_trailers_if_signers_are_configured() {
    let repository = TestRepository::new();
    let key = repository.path().join("picket.key");
    let public = generate_key(&key);
    let signers = repository.path().join("signers");
    std::fs::write(&signers, format!("picket@localhost {public}")).unwrap();
    let mut settings = repository.settings();
    settings.signing_key_file = key.display().to_string();
    settings.allowed_signers_file = signers.display().to_string();
    let executor = repository.executor_with(&settings, "state");
    let before = executor.prepare_scale().await.unwrap();
    let receipt = executor.execute_scale(&before).await.unwrap();
    assert!(
        repository
            .git_bare(&["cat-file", "commit", "main"])
            .contains("BEGIN SSH SIGNATURE")
    );
    let proof = executor.prove_scale(&before).await.unwrap();
    assert_eq!(proof, ActionEffectStatus::Effect(receipt));
    drop(executor);
    // An unsigned fence with the same email address counts only for an executor that
    // requires no signatures.
    let unsigned = repository.executor_with(&repository.settings(), "unsigned");
    let fenced = unsigned.fence(&scale_action(5), FencingToken(40)).await;
    assert_eq!(fenced, Ok(()));
    let signed = repository.executor_with(&settings, "state");
    assert_eq!(current_token(signed).await, Some(7));
    assert_eq!(current_token(unsigned).await, Some(40));
}
