//! Tests that the leader evaluates the user's rules, regardless of which node received the
//! proposal.

use crate::group::{SRE, TestCluster};
use crate::watch::{post_facts_and_enable_autonomy, propose_for_service};
use picket_core::coordination::{Answer, Command, Decision};
use picket_core::ids::AgentKind;
use picket_core::limits::LimitRule;
use picket_core::policy::Policy;
use picket_core::ports::{Coordinator as _, PortError};
use picket_core::requested::ActionRequest;
use picket_test_kit::eventually;

async fn set_rules(group: &TestCluster, rules: &str) -> Result<Answer, PortError> {
    let person = group.human_client(&[1, 2, 3]);
    let policy = person.policy().await.unwrap();
    let version = policy.version + 1;
    let policy = Policy {
        version,
        rules: [(AgentKind::Sre, rules.to_owned())].into(),
        ..policy
    };
    let policy = Box::new(policy);
    let request = format!("rules-{version}-{}", rules.len());
    person
        .submit(request.into(), Command::SetPolicy { policy })
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_evaluates_every_proposal_against_the_rules() {
    let group = TestCluster::start().await;
    let now = post_facts_and_enable_autonomy(&group).await;
    let misspelt = set_rules(
        &group,
        "permit (principal, action, resource) when { resource.teir == 1 };",
    )
    .await;
    assert!(
        matches!(&misspelt, Err(PortError::Refused { why, .. }) if why.contains("teir")),
        "{misspelt:?}"
    );

    let only_s2 = r#"
        @id("all") permit (principal, action, resource);
        @id("not-s1") forbid (principal, action, resource) when { resource.name == "s1" };
    "#;
    assert_eq!(set_rules(&group, only_s2).await.unwrap(), Answer::Done);
    // A call may reach any node. A follower forwards it, and the leader evaluates the rules.
    let Decision::Denied { violations } = propose_for_service(&group, now, 1).await else {
        panic!("the rules should deny the action on s1")
    };
    assert_eq!(violations[0].rule, LimitRule::UserPolicy);
    assert!(violations[0].reason.contains("not-s1"), "{violations:?}");
    assert!(matches!(
        propose_for_service(&group, now, 2).await,
        Decision::Permitted { .. }
    ));

    let ledger = group.human_client(&[1, 2, 3]).entries(10).await.unwrap();
    let asked = ledger
        .iter()
        .find_map(|entry| {
            entry
                .asked
                .as_ref()
                .filter(|asked| asked.service.name == "s2")
        })
        .unwrap();
    assert_eq!(
        (asked.agent, asked.tier, asked.ready),
        (AgentKind::Sre, 2, 4),
        "the ledger records the input of the rules"
    );

    // Only the leader may record the result of the rules.
    let entry = ledger
        .into_iter()
        .find(|entry| entry.asked.is_some())
        .unwrap();
    let ruled = picket_core::rules::Ruled {
        question: *entry.asked.unwrap(),
        policy_version: 1,
        answer: None,
    };
    let mut request = ActionRequest {
        action: entry.proposal.action.clone(),
        incident: None,
        why: "a & b".into(),
    };
    request.action.service.name = "s1".into();
    let person = group.human_client(&[1, 2, 3]);
    eventually("the check of a request names the rule", || async {
        let check = person.check_request(&request).await.ok()?;
        format!("{check:?}").contains("not-s1").then_some(())
    })
    .await;
    let with_own_result = Command::RequestAction {
        request: Box::new(request),
        stop_epoch: 0,
        ruled: Some(Box::new(ruled.clone())),
    };
    let answer = person.submit_once(with_own_result).await;
    assert!(format!("{answer:?}").contains("not-s1"), "{answer:?}");
    let forged = Command::ProposeRuled {
        proposal: Box::new(entry.proposal),
        ruled: Box::new(ruled),
    };
    let answer = group
        .client(&SRE, &[1, 2, 3])
        .submit("forged".into(), forged)
        .await;
    assert!(
        matches!(answer, Err(PortError::Refused { .. })),
        "{answer:?}"
    );

    assert_eq!(set_rules(&group, "").await.unwrap(), Answer::Done);
    let Decision::Denied { violations } = propose_for_service(&group, now, 3).await else {
        panic!("an empty rule set should deny every action")
    };
    assert!(
        violations[0]
            .reason
            .contains("none of the user's rules permits it"),
        "{violations:?}"
    );
}
