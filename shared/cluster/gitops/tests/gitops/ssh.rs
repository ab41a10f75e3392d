//! Tests access over ssh with a separate server process.

use crate::forges::MockForge;
use crate::repository::{CART_MANIFEST_PATH, NOW, TestRepository, cart_manifest, scale_action};
use picket_core::ports::{ActionEffectStatus, PortError, RemediationExecutor as _};
use picket_core::scope::FencingToken;
use picket_executor_conformance::{ExecutorSteps as _, signed_claim};
use picket_gitops::{ForgeKind, GitOpsSettings};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

struct Sshd {
    server: Child,
    port: u16,
}

impl Drop for Sshd {
    fn drop(&mut self) {
        drop(self.server.kill());
        drop(self.server.wait());
    }
}

fn generate_key(at: &Path) -> String {
    let made = Command::new("ssh-keygen")
        .args(["-q", "-t", "ed25519", "-N", "", "-f"])
        .arg(at)
        .status()
        .unwrap();
    assert!(made.success());
    std::fs::read_to_string(format!("{}.pub", at.display())).unwrap()
}

fn current_user() -> String {
    let output = Command::new("id").arg("-un").output().unwrap();
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Starts an ssh server. Retries with another port if the chosen one is taken in the meantime.
fn start_sshd(folder: &Path) -> Sshd {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let port = TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .port();
        let config = format!(
            "Port {port}\nListenAddress 127.0.0.1\nHostKey {0}/host\nAuthorizedKeysFile {0}/authorized\nPidFile none\nUsePAM no\n\
             PasswordAuthentication no\nKbdInteractiveAuthentication no\nStrictModes no\nPermitRootLogin prohibit-password\n",
            folder.display()
        );
        std::fs::write(folder.join("sshd_config"), config).unwrap();
        let program = ["/usr/sbin/sshd", "/usr/local/sbin/sshd", "/usr/bin/sshd"]
            .into_iter()
            .find(|p| Path::new(p).is_file());
        let program = program.expect("sshd (Debian: openssh-server) is needed by this test");
        // The directory for privilege separation, which the package's service normally creates.
        drop(std::fs::create_dir_all("/run/sshd"));
        let log = std::fs::File::create(folder.join("sshd.log")).unwrap();
        let mut server = Command::new(program)
            .args(["-D", "-e", "-f"])
            .arg(folder.join("sshd_config"))
            .stderr(log)
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        loop {
            if TcpStream::connect(("127.0.0.1", port)).is_ok() {
                return Sshd { server, port };
            }
            let log = || std::fs::read_to_string(folder.join("sshd.log")).unwrap_or_default();
            assert!(Instant::now() < deadline, "sshd does not listen: {}", log());
            if server.try_wait().unwrap().is_some() {
                break;
            }
            std::thread::yield_now();
        }
    }
}

fn settings(repository: &TestRepository, port: u16, folder: &Path) -> GitOpsSettings {
    let mut settings = repository.settings();
    let entry = &mut settings.entries[0];
    entry.repository = format!(
        "ssh://{}@127.0.0.1:{port}{}",
        current_user(),
        repository.bare_path().display()
    );
    entry.ssh_key_file = folder.join("client").display().to_string();
    entry.known_hosts_file = folder.join("known hosts").display().to_string();
    settings
}

#[tokio::test]
#[ignore = "needs git, sshd, linux"]
async fn ssh_uses_only_configured_keys() {
    let repository = TestRepository::new();
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let (host, client) = (
        generate_key(&folder.join("host")),
        generate_key(&folder.join("client")),
    );
    generate_key(&folder.join("stranger"));
    std::fs::write(folder.join("authorized"), client).unwrap();
    let sshd = start_sshd(folder);
    std::fs::write(
        folder.join("known hosts"),
        format!("[127.0.0.1]:{} {host}", sshd.port),
    )
    .unwrap();
    let good = settings(&repository, sshd.port, folder);

    let executor = repository.executor_with(&good, "state");
    let before = executor
        .prepare(&scale_action(5))
        .await
        .unwrap_or_else(|e| {
            panic!(
                "{e}; {}",
                std::fs::read_to_string(folder.join("sshd.log")).unwrap()
            )
        });
    let receipt = executor
        .execute_first(&scale_action(5), &before)
        .await
        .unwrap();
    assert_eq!(
        repository.read_file(CART_MANIFEST_PATH).unwrap(),
        cart_manifest(2, 5)
    );
    let proof = executor
        .prove_first(&scale_action(5), &before)
        .await
        .unwrap();
    assert_eq!(proof, ActionEffectStatus::Effect(receipt));
    executor.fence_all(FencingToken(9)).await.unwrap();
    let fresh = executor.prepare(&scale_action(6)).await.unwrap();
    repository.commit("by hand", &[(CART_MANIFEST_PATH, &cart_manifest(2, 4))]);
    let stale = executor
        .execute(&signed_claim("act-2", &scale_action(6), 10), &fresh, NOW)
        .await;
    assert!(
        matches!(stale, Err(PortError::Conflict { .. })),
        "{stale:?}"
    );
    drop(executor);

    let mut stranger = good.clone();
    stranger.entries[0].ssh_key_file = folder.join("stranger").display().to_string();
    let answer = repository
        .executor_with(&stranger, "stranger")
        .prepare(&scale_action(5))
        .await;
    assert!(
        matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("Permission denied")),
        "{answer:?}"
    );
    std::fs::write(folder.join("known hosts"), "").unwrap();
    let answer = repository
        .executor_with(&good, "unknown")
        .prepare(&scale_action(5))
        .await;
    assert!(
        matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("Host key verification failed")),
        "{answer:?}"
    );
    drop(sshd);
    let answer = repository
        .executor_with(&good, "away")
        .prepare(&scale_action(5))
        .await;
    assert!(
        matches!(answer, Err(PortError::Unavailable { .. })),
        "{answer:?}"
    );
    let proof = repository
        .executor_with(&good, "away")
        .prove(
            &"act-2".into(),
            FencingToken(10),
            &scale_action(6),
            &fresh,
            NOW,
        )
        .await;
    assert!(
        matches!(proof, Err(PortError::Unavailable { .. })),
        "{proof:?}"
    );
}

#[tokio::test]
#[ignore = "needs git, sshd, linux"]
async fn read_only_key_error_includes_server_message() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    let folder = forge.repository.path();
    let (host, client) = (
        generate_key(&folder.join("host")),
        generate_key(&folder.join("client")),
    );
    let sshd = start_sshd(folder);
    std::fs::write(
        folder.join("known hosts"),
        format!("[127.0.0.1]:{} {host}", sshd.port),
    )
    .unwrap();
    let mut settings = settings(&forge.repository, sshd.port, folder);
    settings.entries[0].forge = forge.settings().entries[0].forge.clone();
    let executor = forge.repository.executor_with(&settings, "state");
    for (message, is_final) in [
        (
            "The key you are authenticating with has been marked as read only.",
            true,
        ),
        (
            "This deploy key does not have write access to this project.",
            true,
        ),
        ("No pushes today.", false),
    ] {
        let command = format!(
            "case $SSH_ORIGINAL_COMMAND in git-upload-pack*) eval $SSH_ORIGINAL_COMMAND;; \
             *) echo {message} >&2; exit 1;; esac"
        );
        std::fs::write(
            folder.join("authorized"),
            format!("command=\"{command}\" {client}"),
        )
        .unwrap();
        let error = executor.prepare(&scale_action(5)).await.unwrap_err();
        assert!(error.to_string().contains(message), "{error}");
        assert_eq!(matches!(error, PortError::Refused { .. }), is_final);
    }
}

/// Starts the server, then runs this test again in a child process as the client, under a user id
/// without a passwd entry.
#[tokio::test]
#[ignore = "runs on request, with user namespaces and nss_wrapper"]
async fn ssh_works_under_a_random_user_id() {
    const SETTINGS_ENV_VAR: &str = "PICKET_TEST_GITOPS_SETTINGS";
    let repository = TestRepository::new();
    if let Ok(settings) = std::env::var(SETTINGS_ENV_VAR) {
        assert!(!Command::new("ssh").arg("-V").status().unwrap().success());
        let executor = repository.executor_with(&serde_json::from_str(&settings).unwrap(), "state");
        executor.fence_all(FencingToken(9)).await.unwrap();
        return;
    }
    let folder = repository.path();
    let (host, client) = (
        generate_key(&folder.join("host")),
        generate_key(&folder.join("client")),
    );
    std::fs::write(folder.join("authorized"), client).unwrap();
    let sshd = start_sshd(folder);
    std::fs::write(
        folder.join("known hosts"),
        format!("[127.0.0.1]:{} {host}", sshd.port),
    )
    .unwrap();
    let mut settings = settings(&repository, sshd.port, folder);
    settings.signing_key_file = settings.entries[0].ssh_key_file.clone();
    let client = Command::new("unshare")
        .args(["--map-user=1000680000", "--map-group=0"])
        .arg(std::env::current_exe().unwrap())
        .args(["--ignored", "ssh_works_under_a_random_user_id"])
        .env(SETTINGS_ENV_VAR, serde_json::to_string(&settings).unwrap())
        .status();
    assert!(client.unwrap().success());
    assert!(repository.commit_message("main").contains("ns:east/shop 9"));
}
