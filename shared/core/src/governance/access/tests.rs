use super::token::{ConfirmationClaims, LIFETIME_MAX_MS, TokenClaims, TokenError, verify_user};
use super::*;
use crate::action::Digest;
use crate::ids::{AgentKind, Principal};
use crate::time::Timestamp;
use ed25519_dalek::SigningKey;

fn bindings_of(all: &[Binding]) -> Bindings {
    let mut bindings = Bindings::default();
    all.iter().for_each(|binding| bindings.grant(binding));
    bindings
}

fn binding(subject: &str, role: Role) -> Binding {
    Binding::everywhere(subject.parse().unwrap(), role)
}

#[test]
fn binding_applies_only_to_its_subject() {
    let member = User {
        groups: ["kim".to_owned()].into(),
        ..User::new(UserKind::Person, "lee")
    };
    let callers = [
        User::new(UserKind::Person, "kim"),
        User::new(UserKind::Chat, "kim"),
        User::new(UserKind::Service, "kim"),
        member,
    ];
    for (subject, expected) in [
        ("user:kim", [true, true, false, false]),
        ("chat", [false, true, false, false]),
        ("service:kim", [false, false, true, false]),
        ("group:kim", [false, false, false, true]),
        ("human:kim", [false; 4]),
    ] {
        let bindings = bindings_of(&[binding(subject, Role::Viewer)]);
        let has_role = |user: User| bindings.access_of(&user.into()).role().is_some();
        assert_eq!(callers.clone().map(has_role), expected, "{subject}");
    }
}

#[test]
fn roles_in_different_scopes_do_not_add_up() {
    let mut approver = binding("user:kim", Role::Approver);
    approver.scope.namespaces.insert("shop".to_owned());
    approver.scope.agents.insert(AgentKind::Sre);
    let mut viewer = binding("user:kim", Role::Viewer);
    viewer.scope.clusters.insert("west".into());
    let kim = Principal::from(User::new(UserKind::Person, "kim"));
    let access = bindings_of(&[approver, viewer]).access_of(&kim);
    let place = |cluster: &str, namespace: &str| Target::namespace(&cluster.into(), namespace);
    for (target, sees, approves) in [
        (place("east", "shop").of_agent(AgentKind::Sre), true, true),
        (
            place("east", "shop").of_agent(AgentKind::FinOps),
            false,
            false,
        ),
        (place("east", "shop"), true, false),
        (place("east", "pay").of_agent(AgentKind::Sre), false, false),
        (place("west", "pay").of_agent(AgentKind::Sre), true, false),
        (Target::cluster(&"east".into()), false, false),
        (Target::mesh(), false, false),
    ] {
        let found = (
            access.sees(&target),
            access.may(Permission::Approve, &target),
        );
        assert_eq!(found, (sees, approves), "{target}");
        assert!(access.may(Permission::Stop, &target));
    }
}

#[test]
fn revoking_never_gives_a_certificate_more() {
    let kim = Principal::Human("kim".into());
    let viewer = binding("human:kim", Role::Viewer);
    let mut bindings = Bindings::default();
    assert!(!bindings.revoke(&viewer));
    assert_eq!(bindings.access_of(&kim).role(), Some(Role::Admin));
    bindings.grant(&viewer);
    assert_eq!(bindings.access_of(&kim).role(), Some(Role::Viewer));
    assert!(bindings.revoke(&viewer));
    assert_eq!(bindings.access_of(&kim).role(), None);

    let mut bindings = Bindings::default();
    assert!(bindings.revoke(&binding("human:kim", Role::Admin)));
    assert_eq!(bindings.access_of(&kim).role(), None);
}

#[test]
fn invalid_binding_is_an_error() {
    for json in [
        r#"{"subject":"user:kim","role":"viewer","scope":{"namespace":["shop"]}}"#,
        r#"{"subject":"user:kim","role":"viewer","namespaces":["shop"]}"#,
        r#"{"subject":"user:kim","role":"root"}"#,
        r#"{"subject":"kim","role":"viewer"}"#,
        r#"{"subject":"user:","role":"viewer"}"#,
        r#"{"subject":"user:kim\n","role":"viewer"}"#,
    ] {
        assert!(serde_json::from_str::<Binding>(json).is_err(), "{json}");
    }
}

fn claims(name: &str, expires_at: i64) -> TokenClaims {
    TokenClaims {
        name: name.to_owned(),
        person: true,
        groups: ["ops".to_owned()].into(),
        expires_at: Timestamp(expires_at),
    }
}

#[test]
fn token_is_valid_only_unchanged_and_in_its_lifetime() {
    let (key, other) = (
        SigningKey::from_bytes(&[1; 32]),
        SigningKey::from_bytes(&[2; 32]),
    );
    let verify = |token: &str| TokenClaims::verify(token, &key.verifying_key(), Timestamp(1_000));
    let signed = |name: &str, expires_at: i64| claims(name, expires_at).sign(&key).unwrap();
    let token = signed("kim", 1_001);
    assert_eq!(verify(&token), Ok(claims("kim", 1_001)));
    let of_lee = signed("lee", 1_001);
    let mixed = format!(
        "{}.{}",
        of_lee.split_once('.').unwrap().0,
        token.split_once('.').unwrap().1
    );
    for (token, error) in [
        (signed("kim", 1_000), TokenError::Expired),
        (signed("kim", 2 * LIFETIME_MAX_MS), TokenError::Lifetime),
        (
            claims("kim", 1_001).sign(&other).unwrap(),
            TokenError::Signature,
        ),
        (mixed, TokenError::Signature),
        ("a.b".to_owned(), TokenError::Malformed),
        (String::new(), TokenError::Malformed),
        ("a".repeat(10_000), TokenError::TooLong),
    ] {
        assert_eq!(verify(&token), Err(error));
    }
}

#[test]
fn confirmation_is_valid_only_with_the_token_of_its_person() {
    let key = SigningKey::from_bytes(&[1; 32]);
    let confirmed = Confirmed {
        id: "act-0-00000001".to_owned(),
        digest: Digest::of(b"restart"),
    };
    let confirmation = ConfirmationClaims {
        name: "kim".to_owned(),
        confirmed: confirmed.clone(),
        expires_at: Timestamp(500),
    };
    let confirmation = confirmation.sign(&key).unwrap();
    let verify = |claims: &TokenClaims, confirmation: &str, now: i64| {
        let token = claims.sign(&key).unwrap();
        verify_user(
            &token,
            Some(confirmation),
            &key.verifying_key(),
            Timestamp(now),
        )
        .map(|user| user.confirmed)
    };
    let kim = claims("kim", 1_000);
    let service = TokenClaims {
        person: false,
        ..kim.clone()
    };
    assert_eq!(verify(&kim, &confirmation, 0), Ok(Some(confirmed)));
    assert_eq!(verify(&kim, &confirmation, 500), Err(TokenError::Expired));
    for other in [claims("lee", 1_000), service] {
        assert_eq!(verify(&other, &confirmation, 0), Err(TokenError::OtherUser));
    }
    let token = kim.sign(&key).unwrap();
    assert_eq!(verify(&kim, &token, 0), Err(TokenError::Signature));
}
