//! Checks how people reach the mesh and hear of it: sign-in, chat and the heartbeat.

use super::report::CheckResult;
use super::with_timeout;
use crate::roles::site_phase;
use crate::setup::side_files;
use crate::setup::wiring::Wiring;
use crate::setup::wiring::current_user;
use picket_chatops::settings::ChatOpsSettings;
use picket_core::access::{Bindings, Permission, User, UserKind};
use picket_core::config::Mesh;
use picket_core::ids::Principal;
use std::net::SocketAddr;

pub async fn check_people(wiring: &Wiring) -> Vec<CheckResult> {
    let mut checks = Vec::new();
    if wiring.config.sign_in.is_on() {
        checks.push(check_sign_in(&wiring.config.sign_in.address).await);
        checks.extend(check_configured_phase(wiring).await);
    } else {
        checks.extend(check_exposure(&wiring.config.mesh));
    }
    checks.extend(check_chat(wiring).await);
    checks.push(check_heartbeat(&wiring.config.mesh));
    checks
}

/// A call from here would hide a dead mesh from the switch. The agents report why theirs are missing.
fn check_heartbeat(mesh: &Mesh) -> CheckResult {
    let advice =
        "set mesh.heartbeat_url to the address of a dead man's switch (docs/guides/monitoring.md)";
    match reqwest::Url::parse(&mesh.heartbeat_url) {
        _ if mesh.heartbeat_url.is_empty() => CheckResult::warning(
            "heartbeat",
            "off, so nobody is told if Picket stops",
            advice,
        ),
        Ok(url) if matches!(url.scheme(), "http" | "https") => {
            let host = url.host_str().unwrap_or_default();
            CheckResult::ok("heartbeat", format!("configured for {host}"))
        }
        _ => CheckResult::failed("heartbeat", "its address is no HTTP URL", advice),
    }
}

fn check_exposure(mesh: &Mesh) -> Option<CheckResult> {
    let listen: SocketAddr = mesh.dashboard_listen.parse().ok()?;
    (!listen.ip().is_loopback() && !mesh.dashboard_proxy_authenticates).then(|| {
        CheckResult::warning(
            "sign-in",
            format!("off, so all who have the link to {listen} approve actions under one name"),
            "turn it on (docs/guides/sign-in.md), or set mesh.dashboard_proxy_authenticates if a proxy \
             checks who users are",
        )
    })
}

async fn check_sign_in(address: &str) -> CheckResult {
    match with_timeout(async { Ok(picket_dns::connect(address).await?) }).await {
        Ok(_) => CheckResult::ok("sign-in", format!("listens at {address}")),
        Err(why) => CheckResult::failed(
            "sign-in",
            why,
            format!("is `picket sign-in` running, and {address} reachable from here?"),
        ),
    }
}

/// Other checks report a coordinator that does not answer.
async fn check_configured_phase(wiring: &Wiring) -> Option<CheckResult> {
    let client = wiring.coordinator_client(&current_user()).ok()?;
    let policy = with_timeout(async { Ok(client.policy().await?) }).await;
    let advice = site_phase::describe_missing_limit(&wiring.config, &policy.ok()?)?;
    Some(CheckResult::failed("current_phase", "not in force", advice))
}

/// Needs the channels file, and an admin's certificate to check roles.
async fn check_chat(wiring: &Wiring) -> Option<CheckResult> {
    let settings = side_files::read_chat_settings(&wiring.config).ok()?;
    if settings.is_off() {
        return None;
    }
    if let Err(step) = side_files::require_notifier(&wiring.config) {
        let why = "none is configured, so the dashboard does not start";
        return Some(CheckResult::failed("notifier", why, step.to_string()));
    }
    let client = wiring.coordinator_client(&current_user()).ok()?;
    let roles = with_timeout(async { Ok(client.roles().await?) }).await;
    let missing = approvers_without_role(&settings, &roles.ok()?.bindings);
    (!missing.is_empty()).then(|| {
        CheckResult::warning(
            "chat approvers",
            format!("no role lets {} approve", missing.join(", ")),
            "run `picket role grant approver user:NAME` for each, or `picket role grant approver \
             chat` for all",
        )
    })
}

fn approvers_without_role(settings: &ChatOpsSettings, bindings: &Bindings) -> Vec<String> {
    let may_approve = |name: &str| {
        let user = Principal::from(User::new(UserKind::Chat, name));
        bindings.access_of(&user).may_somewhere(Permission::Approve)
    };
    let people = settings.slack.people_directory().approvers();
    let names = people.iter().map(ToString::to_string);
    names.filter(|name| !may_approve(name.as_str())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::access::{Binding, Role};

    #[test]
    fn warns_of_a_dashboard_that_anyone_can_use() {
        let mut mesh = Mesh::default();
        assert!(check_exposure(&mesh).is_none());
        mesh.dashboard_listen = "0.0.0.0:8080".to_owned();
        assert!(check_exposure(&mesh).is_some());
        mesh.dashboard_proxy_authenticates = true;
        assert!(check_exposure(&mesh).is_none());
    }

    #[test]
    fn checks_the_heartbeat_without_showing_its_secret() {
        for (url, status) in [
            ("", "Warning"),
            ("https://a.example/hush", "Ok"),
            ("hush", "Failed"),
        ] {
            let mesh = Mesh {
                heartbeat_url: url.to_owned(),
                ..Mesh::default()
            };
            let shown = format!("{:?}", check_heartbeat(&mesh));
            assert!(shown.contains(status) && !shown.contains("hush"), "{shown}");
        }
    }

    #[test]
    fn names_chat_approvers_whom_the_coordinator_would_refuse() {
        let settings: ChatOpsSettings = serde_saphyr::from_str(
            "slack: { people: [{ slack: U1A, person: kim, role: approver }, { slack: U2A, person: \
             lee, role: approver }, { slack: U3A, person: max, role: viewer }] }",
        )
        .unwrap();
        let mut bindings = Bindings::default();
        for (subject, role, missing) in [
            ("user:lee", Role::Viewer, vec!["kim", "lee"]),
            ("user:kim", Role::Approver, vec!["lee"]),
            ("chat", Role::Approver, vec![]),
        ] {
            bindings.grant(&Binding::everywhere(subject.parse().unwrap(), role));
            assert_eq!(approvers_without_role(&settings, &bindings), missing);
        }
    }
}
