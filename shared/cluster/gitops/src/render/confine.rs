//! Runs `kustomize` and `helm` on untrusted files. They get no network, no environment and no file
//! outside one folder. Landlock and seccomp need no privileges, so this works in a `restricted` pod.

use crate::git::{ProcessGroup, collect_output};
use picket_core::redact::Redacted;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, Command};

const TIMEOUT: Duration = Duration::from_secs(30);
/// The only folder in which a program may write.
pub(super) const SCRATCH: &str = "tmp";

pub(super) enum RunError {
    /// No rendering can work on this machine.
    NotStarted(String),
    /// The files are at fault.
    Failed(String),
}

/// Finds a program in the variable `PICKET_<NAME>`, or on the PATH.
pub(super) fn find_program(name: &str) -> Option<PathBuf> {
    let named = std::env::var_os(format!("PICKET_{}", name.to_uppercase())).map(PathBuf::from);
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|folder| folder.join(name));
    named
        .into_iter()
        .chain(on_path)
        .find(|file| file.is_file())?
        .canonicalize()
        .ok()
}

/// Runs the first of the programs in `root`, and returns its output. It may start the others.
pub(super) async fn run(
    programs: &[PathBuf],
    args: &[String],
    root: &Path,
    must_confine: bool,
) -> Result<String, RunError> {
    let mut command = Command::new(&programs[0]);
    command
        .args(args)
        .current_dir(root)
        .env_clear()
        .kill_on_drop(true)
        .process_group(0);
    command.envs(["HOME", "TMPDIR"].map(|name| (name, root.join(SCRATCH))));
    command.envs([("GOMAXPROCS", "2"), ("GOMEMLIMIT", "200MiB")]);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let runtime = tokio::runtime::Handle::current();
    // The restrictions cannot be lifted, so a thread takes them on and ends with the start.
    let started = std::thread::scope(|scope| {
        let start = || {
            let _entered = runtime.enter();
            start_confined(&mut command, programs, root).map_err(|e| e.to_string())
        };
        scope
            .spawn(start)
            .join()
            .unwrap_or_else(|_| Err("its thread failed".to_owned()))
    });
    let started = match started {
        Err(_) if !must_confine => command.spawn().map_err(|e| e.to_string()),
        started => started,
    };
    let mut child = started.map_err(|why| {
        RunError::NotStarted(format!(
            "it cannot be confined, which needs Linux 5.13 with Landlock enabled: {why}"
        ))
    })?;
    let _group = ProcessGroup::of(&child);
    let why = match tokio::time::timeout(TIMEOUT, collect_output(&mut child, &[])).await {
        Ok(Ok(ended)) if ended.code == 0 => {
            return Ok(String::from_utf8_lossy(&ended.stdout).into_owned());
        }
        Ok(Ok(ended)) => Redacted::new(&ended.stderr).into(),
        Ok(Err(_)) => "its output is larger than 64 MiB".to_owned(),
        Err(_) => format!("it took more than {} s", TIMEOUT.as_secs()),
    };
    Err(RunError::Failed(why))
}

type StartResult = Result<Child, Box<dyn std::error::Error>>;

#[cfg(target_os = "linux")]
fn start_confined(command: &mut Command, programs: &[PathBuf], root: &Path) -> StartResult {
    use landlock::{
        ABI, Access as _, AccessFs, Ruleset, RulesetAttr as _, RulesetCreatedAttr as _,
    };
    use landlock::{RulesetStatus, path_beneath_rules};
    use nix::libc;
    use rustix::process::{Pid, Resource, Rlimit, prlimit};
    use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
    use std::io::Read as _;

    let mut executables = programs.to_vec();
    for program in programs {
        let mut head = Vec::new();
        std::fs::File::open(program)?
            .take(4096)
            .read_to_end(&mut head)?;
        // The makers' builds are static, but those of a distribution may need its C library.
        if head.windows(4).any(|part| part == b"/ld-") {
            executables.extend(["/lib", "/lib64", "/usr/lib"].map(PathBuf::from));
        }
    }
    let (all, reading) = (
        AccessFs::from_all(ABI::V5),
        AccessFs::ReadFile | AccessFs::ReadDir,
    );
    let status = (Ruleset::default().handle_access(all)?.create()?)
        .add_rules(path_beneath_rules([root], reading))?
        .add_rules(path_beneath_rules(
            [root.join(SCRATCH), "/dev/null".into()],
            all & !AccessFs::Execute,
        ))?
        .add_rules(path_beneath_rules(
            executables,
            AccessFs::ReadFile | AccessFs::Execute,
        ))?
        .restrict_self()?;
    if status.ruleset == RulesetStatus::NotEnforced {
        return Err("the kernel does not offer it".into());
    }
    let denied = [
        libc::SYS_socket,
        libc::SYS_io_uring_setup,
        libc::SYS_ptrace,
        libc::SYS_keyctl,
    ];
    let filter: BpfProgram = SeccompFilter::new(
        denied.into_iter().map(|call| (call, Vec::new())).collect(),
        SeccompAction::Allow,
        SeccompAction::Errno(libc::EPERM as u32),
        std::env::consts::ARCH.try_into()?,
    )?
    .try_into()?;
    seccompiler::apply_filter(&filter)?;
    let child = command.spawn()?;
    let pid = child
        .id()
        .and_then(|id| Pid::from_raw(id as i32))
        .ok_or("it has ended")?;
    for (resource, max) in [
        (Resource::Data, 1 << 30),
        (Resource::Fsize, 64 << 20),
        (Resource::Core, 0),
    ] {
        prlimit(
            Some(pid),
            resource,
            Rlimit {
                current: Some(max),
                maximum: Some(max),
            },
        )?;
    }
    Ok(child)
}

#[cfg(not(target_os = "linux"))]
fn start_confined(_: &mut Command, _: &[PathBuf], _: &Path) -> StartResult {
    Err("this is another system".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[ignore = "needs linux"]
    async fn a_program_reaches_only_its_folder() {
        let root = tempfile::tempdir().unwrap();
        let outside = tempfile::NamedTempFile::new().unwrap();
        std::fs::create_dir(root.path().join(SCRATCH)).unwrap();
        std::fs::write(root.path().join("inside"), "text").unwrap();
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let bash = [find_program("bash").unwrap()];
        let read_outside = format!(": <{}", outside.path().display());
        let port = server.local_addr().unwrap().port();
        let connect = format!(": </dev/tcp/127.0.0.1/{port}");
        for (script, works) in [
            (": <inside; : >tmp/new; test -z \"$CARGO_PKG_NAME\"", true),
            (&read_outside, false),
            (": >inside", false),
            ("/bin/true", false),
            (&connect, false),
        ] {
            let args = ["-ec", script].map(str::to_owned);
            match run(&bash, &args, root.path(), true).await {
                Err(RunError::NotStarted(why)) => panic!("{why}"),
                ended => assert_eq!(ended.is_ok(), works, "{script}"),
            }
        }
    }
}
