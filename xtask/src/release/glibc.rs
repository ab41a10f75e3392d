//! Finds the oldest glibc on which a program starts.

use super::stdout_of;
use anyhow::{Context as _, Result, ensure};
use std::path::Path;
use std::process::Command;

/// The glibc of RHEL 9 and Amazon Linux 2023. `install.sh` and docs/guides/install.md name it too.
const NEEDED_MAX: [u32; 2] = [2, 34];

/// Returns the version that the program needs, or an error if that is above the limit.
pub fn check(program: &Path) -> Result<String> {
    let mut readelf = Command::new("readelf");
    readelf.args(["--version-info", "--wide"]).arg(program);
    check_listing(&stdout_of(readelf.env("LC_ALL", "C"))?)
}

fn check_listing(listing: &str) -> Result<String> {
    let [major, minor] = NEEDED_MAX;
    let advice = format!("a release must run on glibc {major}.{minor}, so build it on Debian 12");
    let mut newest = None;
    for rest in listing.split("Name: GLIBC_").skip(1) {
        let name = rest.split_whitespace().next().unwrap_or_default();
        // A need without a number, such as GLIBC_ABI_DT_RELR, is newer than the limit.
        let numbers: Result<Vec<u32>, _> = name.split('.').map(str::parse).collect();
        let numbers =
            numbers.with_context(|| format!("the program needs GLIBC_{name}; {advice}"))?;
        newest = newest.max(Some((numbers, name)));
    }
    let (numbers, name) = newest.context("the program is not linked against glibc")?;
    ensure!(
        numbers[..] <= NEEDED_MAX[..],
        "the program needs glibc {name}; {advice}"
    );
    Ok(name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_newest_need_and_refuses_one_above_the_limit() {
        let check = |names: &[&str]| {
            let line = |name| format!("  0x0070:   Name: {name}  Flags: none  Version: 10\n");
            check_listing(&names.iter().map(line).collect::<String>())
        };
        let found = check(&["GCC_4.2.0", "GLIBC_2.2.5", "GLIBC_2.34", "GLIBC_2.9"]);
        assert_eq!(found.unwrap(), "2.34");
        for name in ["GLIBC_2.35", "GLIBC_ABI_DT_RELR"] {
            let error = check(&[name, "GLIBC_2.4"]).unwrap_err().to_string();
            assert!(error.contains(&name["GLIBC_".len()..]), "{error}");
        }
        assert!(check(&[]).is_err());
    }
}
