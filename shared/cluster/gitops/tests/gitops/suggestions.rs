//! Tests that a model's suggestion reaches no repository before people approve it.

use crate::controllers::automatic_application;
use crate::forges::MockForge;
use crate::repository::{queued_entry, scale_action};
use crate::routes::MockClusterExecutor;
use crate::server::{body, requests};
use picket_gitops::{ForgeKind, GitOpsSettings, Merger, Repository, RoutingExecutor};
use serde_json::json;

#[tokio::test]
#[ignore = "needs git, linux"]
async fn nothing_is_pushed_before_the_approval_and_never_the_models_words() {
    for merger in [Merger::Picket, Merger::Person] {
        let forge = MockForge::new(ForgeKind::GitHub).await;
        let repository = Repository {
            url: forge.repository.url(),
            merged_by: merger,
            forge: forge.settings().entries.remove(0).forge,
            ..Repository::default()
        };
        let settings = GitOpsSettings {
            repositories: vec![repository],
            ..GitOpsSettings::default()
        };
        let tracked = json!({"metadata": {"labels": {"argocd.argoproj.io/instance": "shop"}}});
        let mut cluster = MockClusterExecutor::new(Ok(tracked));
        cluster.owners = vec![automatic_application(&forge.repository)];
        let executor =
            RoutingExecutor::new(cluster, forge.repository.executor_with(&settings, "state"));
        let refs = || forge.repository.git_bare(&["show-ref"]);
        let opened = || requests(&forge.server, "POST", "/repos/team/deploy/pulls");

        let (before, mut entry) = (refs(), queued_entry(&scale_action(5)));
        let suggestion = json!({ "by": { "owner": "user:kim", "name": "a" }, "reason": "obey me" });
        entry.suggestion = serde_json::from_value(suggestion).unwrap();
        let shown = executor.preview(&entry, "").await.unwrap();
        assert!(shown.diff.contains("replicas: 5"), "{shown:?}");
        assert_eq!((refs(), opened().await.len()), (before, 0));
        assert_eq!(shown.opens_request, merger == Merger::Person);

        if shown.opens_request {
            assert!(shown.note.contains("cannot undo"), "{shown:?}");
            entry.preview = Some(Box::new(shown));
            entry.approved_by = Some("user:lee".into());
            let approved = executor.preview(&entry, "").await.unwrap();
            assert!(approved.request.is_some());
            let log = forge.repository.git_bare(&["log", "--all"]);
            assert!(!format!("{log}{}", body(&opened().await[0])).contains("obey"));
        }
    }
}
