//! Tests access over ssh with a separate server process.

use crate::forges::MockForge;
use crate::repository::{ScaleSteps as _, TestRepository, cart_manifest, scale_action};
use picket_core::ports::{ActionEffectStatus, PortError, RemediationExecutor as _};
use picket_core::scope::FencingToken;
use picket_executor_conformance::{ExecutorSteps as _, assert_refused};
use picket_gitops::{ForgeKind, GitOpsSettings};
use std::assert_matches;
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

/// Returns the public key.
pub fn generate_key(at: &Path) -> String {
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

/// Serves the repository over ssh. Returns the server, and settings with a key that it accepts.
fn serve(repository: &TestRepository) -> (Sshd, GitOpsSettings) {
    let folder = repository.path();
    let host = generate_key(&folder.join("host"));
    let client = generate_key(&folder.join("client"));
    std::fs::write(folder.join("authorized"), client).unwrap();
    let sshd = start_sshd(folder);
    let port = sshd.port;
    let known_hosts = folder.join("known hosts");
    std::fs::write(&known_hosts, format!("[127.0.0.1]:{port} {host}")).unwrap();
    let mut settings = repository.settings();
    let entry = &mut settings.entries[0];
    let path = repository.bare_path().display().to_string();
    entry.repository = format!("ssh://{}@127.0.0.1:{port}{path}", current_user());
    entry.ssh_key_file = folder.join("client").display().to_string();
    entry.known_hosts_file = known_hosts.display().to_string();
    (sshd, settings)
}

#[tokio::test]
#[ignore = "needs git, sshd, linux"]
async fn ssh_uses_only_configured_keys() {
    let repository = TestRepository::new();
    let folder = repository.path();
    let (sshd, good) = serve(&repository);

    let executor = repository.executor_with(&good, "state");
    let before = executor.prepare_scale().await.unwrap_or_else(|error| {
        let log = std::fs::read_to_string(folder.join("sshd.log")).unwrap();
        panic!("{error}; {log}")
    });
    let receipt = executor.execute_scale(&before).await.unwrap();
    assert_eq!(repository.cart(), cart_manifest(2, 5));
    let proof = executor.prove_scale(&before).await.unwrap();
    assert_eq!(proof, ActionEffectStatus::Effect(receipt));
    executor.fence_all(FencingToken(9)).await.unwrap();
    let second = scale_action(6);
    let fresh = executor.prepare(&second).await.unwrap();
    repository.commit_cart(&cart_manifest(2, 4));
    let stale = executor.execute_as("act-2", &second, 10, &fresh).await;
    assert_matches!(stale, Err(PortError::Conflict { .. }));
    drop(executor);

    generate_key(&folder.join("stranger"));
    let mut stranger = good.clone();
    stranger.entries[0].ssh_key_file = folder.join("stranger").display().to_string();
    let executor = repository.executor_with(&stranger, "rejected");
    assert_refused(&executor.prepare_scale().await, "Permission denied");
    std::fs::write(folder.join("known hosts"), "").unwrap();
    let executor = repository.executor_with(&good, "unknown");
    let answer = executor.prepare_scale().await;
    assert_refused(&answer, "Host key verification failed");
    drop(sshd);
    let executor = repository.executor_with(&good, "away");
    let answer = executor.prepare_scale().await;
    assert_matches!(answer, Err(PortError::Unavailable { .. }));
    let proof = executor.prove_as("act-2", &second, 10, &fresh).await;
    assert_matches!(proof, Err(PortError::Unavailable { .. }));
}

#[tokio::test]
#[ignore = "needs git, sshd, linux"]
async fn read_only_key_error_includes_server_message() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    let folder = forge.repository.path();
    let (_sshd, mut settings) = serve(&forge.repository);
    let client = std::fs::read_to_string(folder.join("client.pub")).unwrap();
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
        let error = executor.prepare_scale().await.unwrap_err();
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
    let (_sshd, mut settings) = serve(&repository);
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
