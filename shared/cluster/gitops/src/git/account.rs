//! Provides a passwd entry if the process runs under a user id that has none, as on OpenShift.
//! Without one, `ssh` and `ssh-keygen` refuse to start.

use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

/// The user id of this process, if it has no name.
static UID_WITHOUT_PASSWD_ENTRY: LazyLock<Option<u32>> = LazyLock::new(|| {
    let id = |option| Command::new("id").arg(option).output().ok();
    if id("-un")?.status.success() {
        return None;
    }
    String::from_utf8_lossy(&id("-u")?.stdout)
        .trim()
        .parse()
        .ok()
});

/// Returns the variables with which nss_wrapper serves an account from files in `folder`, or none
/// if the user has an account.
pub(super) fn nss_wrapper_env(folder: &Path) -> std::io::Result<Vec<(String, String)>> {
    let Some(uid) = *UID_WITHOUT_PASSWD_ENTRY else {
        return Ok(Vec::new());
    };
    let account = format!("picket:x:{uid}:0::/nonexistent:/bin/sh\n");
    let mut variables = vec![("LD_PRELOAD".to_owned(), "libnss_wrapper.so".to_owned())];
    for (variable, name, text) in [
        ("NSS_WRAPPER_PASSWD", "passwd", account.as_str()),
        ("NSS_WRAPPER_GROUP", "group", "root:x:0:\n"),
    ] {
        let file = std::path::absolute(folder.join(name))?;
        std::fs::write(&file, text)?;
        variables.push((variable.to_owned(), file.display().to_string()));
    }
    Ok(variables)
}
