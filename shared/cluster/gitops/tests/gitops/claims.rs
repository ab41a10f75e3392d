//! Tests that each claim takes effect at most once, despite crashes, races and forged commits.

use crate::repository::{
    CART_MANIFEST_PATH, NOW, TestRepository, cart_action, cart_manifest, scale_action,
};
use picket_core::action::Remediation;
use picket_core::ports::{ActionEffectStatus, PortError, RemediationExecutor as _};
use picket_core::scope::FencingToken;
use picket_executor_conformance::{ExecutorSteps as _, signed_claim};
use picket_gitops::GitOpsError;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::Duration;

#[tokio::test]
#[ignore = "needs git, linux"]
async fn exactly_one_concurrent_push_wins() {
    for _ in 0..5 {
        let repository = TestRepository::new();
        let executors = [
            repository.executor_with(&repository.settings(), "a"),
            repository.executor_with(&repository.settings(), "b"),
        ];
        let works = [
            scale_action(5),
            cart_action(Remediation::SetMemoryLimit {
                container: "cart".into(),
                limit_bytes: 1 << 30,
            }),
        ];
        let befores = [
            executors[0].prepare(&works[0]).await.unwrap(),
            executors[1].prepare(&works[1]).await.unwrap(),
        ];
        let claims = [
            signed_claim("act-1", &works[0], 7),
            signed_claim("act-2", &works[1], 8),
        ];
        let (first, second) = tokio::join!(
            executors[0].execute(&claims[0], &befores[0], NOW),
            executors[1].execute(&claims[1], &befores[1], NOW)
        );
        let won = [first.is_ok(), second.is_ok()];
        assert!(won[0] != won[1], "{first:?} {second:?}");
        assert!(
            [first, second]
                .iter()
                .any(|answer| matches!(answer, Err(PortError::Conflict { .. })))
        );
        for ((executor, (work, before)), (entry, token)) in executors
            .iter()
            .zip(works.iter().zip(&befores))
            .zip([("act-1", 7), ("act-2", 8)])
            .rev()
        {
            let proof = executor
                .prove(&entry.into(), FencingToken(token), work, before, NOW)
                .await
                .unwrap();
            let landed = won[usize::from(entry == "act-2")];
            assert!(
                if landed {
                    matches!(proof, ActionEffectStatus::Effect(_))
                } else {
                    proof == ActionEffectStatus::Absence
                },
                "{entry}: {proof:?}"
            );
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
        let before = repository
            .executor()
            .prepare(&scale_action(5))
            .await
            .unwrap();
        let claim = signed_claim("act-1", &scale_action(5), 7);
        let executor = repository.executor();
        // The future is dropped at an arbitrary point, which also terminates its git processes.
        let answer = tokio::time::timeout(
            Duration::from_millis(step * 4),
            executor.execute(&claim, &before, NOW),
        )
        .await;
        drop(executor);
        // The server of a local repository is a child of its client, and may have died with a lock.
        for lock in ["refs/heads/main.lock", "HEAD.lock"] {
            drop(std::fs::remove_file(repository.bare_path().join(lock)));
        }
        let proof = repository
            .executor()
            .prove_first(&scale_action(5), &before)
            .await
            .unwrap();
        match &proof {
            ActionEffectStatus::Effect(receipt) => {
                assert_eq!(
                    repository.read_file(CART_MANIFEST_PATH).unwrap(),
                    cart_manifest(2, 5)
                );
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
                assert_eq!(
                    repository.read_file(CART_MANIFEST_PATH).unwrap(),
                    cart_manifest(2, 3)
                );
                lost += 1;
            }
            ActionEffectStatus::Neither(why) => panic!("{why}"),
        }
        let state = (
            repository.read_file(CART_MANIFEST_PATH),
            repository.commit_count(&[CART_MANIFEST_PATH]),
        );
        drop(repository.executor().execute(&claim, &before, NOW).await);
        assert_eq!(
            (
                repository.read_file(CART_MANIFEST_PATH),
                repository.commit_count(&[CART_MANIFEST_PATH])
            ),
            state,
            "executing the claim again after `prove` must not change the manifest"
        );
        assert_eq!(
            repository
                .executor()
                .prove_first(&scale_action(5), &before)
                .await
                .unwrap(),
            proof
        );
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
    let before = repository
        .executor()
        .prepare(&scale_action(5))
        .await
        .unwrap();
    let elsewhere = repository.executor_with(&repository.settings(), "elsewhere");
    let receipt = elsewhere
        .execute_first(&scale_action(5), &before)
        .await
        .unwrap();
    let again = repository
        .executor()
        .execute_first(&scale_action(5), &before)
        .await
        .unwrap();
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
    let before = executor.prepare(&scale_action(5)).await.unwrap();
    let receipt = executor
        .execute_first(&scale_action(5), &before)
        .await
        .unwrap();
    repository.commit("by hand", &[(CART_MANIFEST_PATH, &cart_manifest(3, 9))]);
    let proof = executor
        .prove_first(&scale_action(5), &before)
        .await
        .unwrap();
    assert_eq!(proof, ActionEffectStatus::Effect(receipt));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn push_outcome_is_unknown_after_history_rewrite() {
    let repository = TestRepository::new();
    let executor = repository.executor();
    let before = executor.prepare(&scale_action(5)).await.unwrap();
    repository.rewrite_last_commit();
    let proof = executor
        .prove_first(&scale_action(5), &before)
        .await
        .unwrap();
    assert!(
        matches!(&proof, ActionEffectStatus::Neither(why) if why.contains("rewritten")),
        "{proof:?}"
    );
    let late = executor.execute_first(&scale_action(5), &before).await;
    assert!(matches!(late, Err(PortError::Conflict { .. })), "{late:?}");
    repository.git_bare(&["update-ref", "-d", "refs/heads/main"]);
    let proof = executor
        .prove_first(&scale_action(5), &before)
        .await
        .unwrap();
    assert!(
        matches!(&proof, ActionEffectStatus::Neither(why) if why.contains("does not exist")),
        "{proof:?}"
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn ignores_forged_action_id_and_fence_trailers() {
    let repository = TestRepository::new();
    let executor = repository.executor();
    let before = executor.prepare(&scale_action(5)).await.unwrap();
    let forged = "picket: scale\n\nPicket-Action-Id: act-1\nPicket-Act: scale\nPicket-Fencing-Token: ns:east/shop 99\n";
    repository.commit(forged, &[(CART_MANIFEST_PATH, &cart_manifest(2, 5))]);
    let proof = executor
        .prove_first(&scale_action(5), &before)
        .await
        .unwrap();
    assert!(
        matches!(&proof, ActionEffectStatus::Neither(why) if why.contains("has the entry's id")),
        "{proof:?}"
    );
    assert_eq!(
        executor
            .prepare(&cart_action(Remediation::RolloutRestart))
            .await
            .unwrap()
            .token,
        None
    );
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
    executor
        .fence(&scale_action(5), FencingToken(8))
        .await
        .unwrap();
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
    executor
        .fence(&scale_action(5), FencingToken(12))
        .await
        .unwrap();
    assert_eq!(
        executor.prepare(&scale_action(5)).await.unwrap().token,
        Some(FencingToken(12))
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn protected_branch_refuses_with_reason() {
    let repository = TestRepository::new();
    let before = repository
        .executor()
        .prepare(&scale_action(5))
        .await
        .unwrap();
    let hook = repository.bare_path().join("hooks/pre-receive");
    std::fs::create_dir_all(hook.parent().unwrap()).unwrap();
    std::fs::write(&hook, "#!/bin/sh\necho 'main is frozen' >&2\nexit 1\n").unwrap();
    std::fs::set_permissions(&hook, std::fs::Permissions::from_mode(0o755)).unwrap();
    let answer = repository
        .executor()
        .execute_first(&scale_action(5), &before)
        .await;
    assert!(
        matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("main is frozen")),
        "{answer:?}"
    );
    // The server refuses the fence commit too, so `prove` must return an error that can be retried.
    let proof = repository
        .executor()
        .prove_first(&scale_action(5), &before)
        .await;
    assert!(
        matches!(proof, Err(PortError::Unavailable { .. })),
        "{proof:?}"
    );
    std::fs::remove_file(&hook).unwrap();
    let proof = repository
        .executor()
        .prove_first(&scale_action(5), &before)
        .await
        .unwrap();
    assert_eq!(proof, ActionEffectStatus::Absence);
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn detects_push_that_landed_despite_timeout() {
    let repository = TestRepository::new();
    let before = repository
        .executor()
        .prepare(&scale_action(5))
        .await
        .unwrap();
    let hook = repository.bare_path().join("hooks/post-receive");
    std::fs::create_dir_all(hook.parent().unwrap()).unwrap();
    // The branch has moved, but the response never arrives.
    std::fs::write(&hook, "#!/bin/sh\nexec sleep 60\n").unwrap();
    std::fs::set_permissions(&hook, std::fs::Permissions::from_mode(0o755)).unwrap();
    let mut settings = repository.settings();
    settings.git_timeout_s = 2;
    let executor = repository.executor_with(&settings, "state");
    let answer = executor.execute_first(&scale_action(5), &before).await;
    assert!(
        matches!(answer, Err(PortError::Timeout { .. })),
        "{answer:?}"
    );
    let proof = executor
        .prove_first(&scale_action(5), &before)
        .await
        .unwrap();
    assert!(matches!(proof, ActionEffectStatus::Effect(_)), "{proof:?}");
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn removes_stale_git_lock() {
    let repository = TestRepository::new();
    repository
        .executor()
        .prepare(&scale_action(5))
        .await
        .unwrap();
    let mut copies = std::fs::read_dir(repository.path().join("state"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let copy = copies.find(|path| path.join("refs").is_dir()).unwrap();
    repository.commit("by hand", &[("README.md", "two carts\n")]);
    std::fs::write(copy.join("refs/picket/head.lock"), "").unwrap();
    assert_eq!(
        repository
            .executor()
            .prepare(&scale_action(5))
            .await
            .unwrap()
            .resource_version,
        repository.head()
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn open_rejects_locked_directory_and_bad_settings() {
    let repository = TestRepository::new();
    let _held = repository.executor();
    let good = repository.settings();
    let open = |settings: &picket_gitops::GitOpsSettings| {
        picket_gitops::GitOpsExecutor::open(
            settings,
            &"east".into(),
            &repository.path().join("state"),
            Arc::new(|| NOW),
        )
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
    let made = std::process::Command::new("ssh-keygen")
        .args(["-q", "-t", "ed25519", "-N", "", "-C", "picket", "-f"])
        .arg(&key)
        .status()
        .unwrap();
    assert!(made.success());
    let public = std::fs::read_to_string(key.with_extension("key.pub")).unwrap();
    let signers = repository.path().join("signers");
    std::fs::write(&signers, format!("picket@localhost {public}")).unwrap();
    let mut settings = repository.settings();
    settings.signing_key_file = key.display().to_string();
    settings.allowed_signers_file = signers.display().to_string();
    let executor = repository.executor_with(&settings, "state");
    let before = executor.prepare(&scale_action(5)).await.unwrap();
    let receipt = executor
        .execute_first(&scale_action(5), &before)
        .await
        .unwrap();
    assert!(
        repository
            .git_bare(&["cat-file", "commit", "main"])
            .contains("BEGIN SSH SIGNATURE")
    );
    let proof = executor
        .prove_first(&scale_action(5), &before)
        .await
        .unwrap();
    assert_eq!(proof, ActionEffectStatus::Effect(receipt));
    drop(executor);
    // An unsigned fence with the same email address counts only for an executor that
    // requires no signatures.
    repository
        .executor_with(&repository.settings(), "unsigned")
        .fence(&scale_action(5), FencingToken(40))
        .await
        .unwrap();
    let restart = cart_action(Remediation::RolloutRestart);
    assert_eq!(
        repository
            .executor_with(&settings, "state")
            .prepare(&restart)
            .await
            .unwrap()
            .token,
        Some(FencingToken(7))
    );
    assert_eq!(
        repository
            .executor_with(&repository.settings(), "unsigned")
            .prepare(&restart)
            .await
            .unwrap()
            .token,
        Some(FencingToken(40))
    );
}
