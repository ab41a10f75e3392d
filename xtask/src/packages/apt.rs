//! Installs Debian's packages, and leaves their services off.

use super::is_installed;
use crate::cargo::workspace;
use anyhow::{Context as _, Result, ensure};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

/// Says what it will install, and then installs it. Returns false if this user cannot use apt.
pub fn install(names: &[&str], list: &str) -> Result<bool> {
    // A user whom sudo refuses is asked only once.
    static MAY_INSTALL: LazyLock<bool> =
        LazyLock::new(|| (as_root("true").output()).is_ok_and(|out| out.status.success()));
    if !is_installed("apt-get") {
        return Ok(false);
    }
    println!("These packages will be installed as root. No service is started or enabled.{list}");
    if !*MAY_INSTALL {
        println!("You cannot become root with sudo, so nothing was installed.");
        return Ok(false);
    }
    run_apt(&["update", "-q"])?;
    // A new machine often installs its own updates in the first minutes.
    let wait = "--option=DPkg::Lock::Timeout=300";
    let options = ["-yq", "--no-install-recommends", "--no-remove", wait];
    run_apt(&[&["install"], &options[..], names].concat())?;
    Ok(true)
}

pub fn is_root() -> bool {
    let id = Command::new("id").arg("-u").output();
    id.is_ok_and(|out| out.stdout.trim_ascii() == b"0")
}

fn as_root(program: &str) -> Command {
    let mut command = Command::new(if is_root() { "env" } else { "sudo" });
    command.arg(program);
    command
}

fn run_apt(arguments: &[&str]) -> Result<()> {
    let mut apt = as_root("sh");
    apt.arg(workspace().join("xtask/src/packages/without-services.sh"));
    let status = apt.args(arguments).stdout(Stdio::null()).status();
    let status = status.context("apt-get cannot be run")?;
    let words = arguments.join(" ");
    ensure!(status.success(), "`apt-get {words}` ended with {status}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packages::pgvector::stdout_of;

    #[test]
    #[ignore = "needs root, apt, sshd"]
    fn installing_a_server_neither_starts_nor_enables_it() {
        let folder = tempfile::tempdir().unwrap();
        let mut script = Command::new("unshare");
        script.args(["--mount", "--net", "--pid", "--kill-child", "sh"]);
        script.arg(workspace().join("xtask/src/packages/without-services-test.sh"));
        let printed = stdout_of(script.arg(folder.path())).unwrap();
        assert_eq!(
            Vec::from_iter(printed.lines()),
            [
                "set-up:",
                "a later upgrade:",
                "plain apt-get: started enabled",
                "set-up beside that service: enabled",
                "set-up after its removal:",
            ]
        );
    }
}
