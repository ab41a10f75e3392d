//! `cargo xtask release`: writes the files of a release for one kind of machine into a folder.

pub mod components;
mod glibc;
#[cfg(test)]
mod install_tests;
pub mod notices;

use crate::cargo::workspace;
use crate::image::{self, sha256_of, succeed};
use crate::packages;
use anyhow::{Context as _, Result, ensure};
use flate2::{Compression, write::GzEncoder};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const INSTALL_SCRIPT: &str = include_str!("../../install.sh");
/// The archive has this program too, because it runs the demo.
const LAB_PACKAGE: &str = "--package=picket-lab";
/// The machines that `install.sh` knows.
const TARGETS: [&str; 4] = [
    "x86_64-unknown-linux-gnu",
    "aarch64-unknown-linux-gnu",
    "x86_64-apple-darwin",
    "aarch64-apple-darwin",
];
/// Each shell, with the file name under which it looks for completions.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "picket.bash"),
    ("fish", "picket.fish"),
    ("zsh", "_picket"),
];

#[derive(clap::Args)]
pub struct ReleaseOptions {
    /// Folder for the release's files.
    #[arg(long, value_name = "DIR")]
    output: PathBuf,
    /// Where the image will be published, without a tag. It becomes the chart's default.
    #[arg(long, value_name = "REPOSITORY", value_parser = parse_repository)]
    #[arg(required_unless_present = "archive_only")]
    image: Option<String>,
    /// Use this `picket` program, and the `picket-lab` beside it, instead of building them.
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Leave out the image and the chart, which need Debian or Ubuntu.
    #[arg(long)]
    archive_only: bool,
    /// Kind of machine to build for. Defaults to this one, which must be able to run the program.
    #[arg(long, value_name = "TRIPLE", value_parser = TARGETS)]
    target: Option<String>,
    /// Where the folder will be published. It becomes the default of install.sh.
    #[arg(long, value_name = "URL", value_parser = parse_base_url)]
    base_url: Option<String>,
}

pub fn run(options: &ReleaseOptions) -> Result<()> {
    let host = host()?;
    let target = options.target.as_deref().unwrap_or(&host);
    let is_mac = |triple: &str| triple.ends_with("-apple-darwin");
    ensure!(
        TARGETS.contains(&target) && (target == host || is_mac(target) && is_mac(&host)),
        "cannot release for {target} on {host}, because the program must run here to print its \
         completions; build each of {} on such a machine",
        TARGETS.join(", ")
    );
    let repository = options.image.as_ref().filter(|_| !options.archive_only);
    ensure!(
        repository.is_none() || packages::is_installed("apt-get"),
        "the image needs Debian or Ubuntu; pass --archive-only on this machine"
    );
    let output = &options.output;
    fs::create_dir_all(output).with_context(|| format!("cannot create {}", output.display()))?;
    let picket = match &options.binary {
        Some(given) => std::path::absolute(given)?,
        None => image::build_picket((target != host).then_some(target), &[LAB_PACKAGE])?,
    };
    let contents = tempfile::tempdir()?;
    let lab = picket.with_file_name("picket-lab");
    for (name, program) in [("picket", &picket), ("picket-lab", &lab)] {
        let version = stdout_of(Command::new(program).arg("--version"))?;
        ensure!(
            version.trim() == format!("{name} {VERSION}"),
            "{} is `{}`; --binary needs {name} {VERSION}",
            program.display(),
            version.trim()
        );
        if !is_mac(target) {
            println!("{name} needs glibc {}", glibc::check(program)?);
        }
        fs::copy(program, contents.path().join(name))?;
    }

    let name = format!("picket-{VERSION}-{target}");
    let mut components = components::of_program(target)?;
    notices::write(&components, "", contents.path())?;
    add_completions(&picket, contents.path())?;
    write_archive(contents.path(), &name, output)?;
    if let Some(repository) = repository {
        let file = format!("picket-{VERSION}-image-{}.tar", image::architecture());
        let tag = format!("{repository}:{VERSION}");
        components = image::write_to(&picket, &tag, &output.join(file))?;
        write_chart(repository, output)?;
    }
    let bill = serde_json::to_string_pretty(&components::bill_of_materials(&components))?;
    fs::write(output.join(format!("{name}.cdx.json")), bill)?;
    write_install_script(options.base_url.as_deref().unwrap_or_default(), output)?;
    write_sums(output)?;
    println!("the release is in {}", output.display());
    Ok(())
}

fn parse_repository(text: &str) -> Result<String> {
    let is_allowed = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '.' | '_' | '-' | '/' | ':');
    let name = text.rsplit('/').next().unwrap_or_default();
    ensure!(
        text.chars().all(is_allowed) && !text.split('/').any(str::is_empty) && !name.contains(':'),
        "write it in lower case and without a tag, such as registry.example/picket"
    );
    Ok(text.to_owned())
}

fn parse_base_url(text: &str) -> Result<String> {
    ensure!(
        (text.starts_with("https://") || text.starts_with("http://"))
            && text.chars().all(|c| c.is_ascii_graphic() && c != '\''),
        "write an address that starts with https:// or http://, without spaces or quotes"
    );
    Ok(text.to_owned())
}

fn add_completions(picket: &Path, folder: &Path) -> Result<()> {
    fs::create_dir(folder.join("completions"))?;
    for (shell, file) in COMPLETIONS {
        let script = stdout_of(Command::new(picket).args(["completion", shell]))?;
        fs::write(folder.join("completions").join(file), script)?;
    }
    Ok(())
}

/// Packs `contents` as the folder `name`. The `tar` of macOS would add files of its own.
fn write_archive(contents: &Path, name: &str, output: &Path) -> Result<()> {
    let file = fs::File::create(output.join(format!("{name}.tar.gz")))?;
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    archive.mode(tar::HeaderMode::Deterministic);
    archive.sparse(false);
    archive.append_dir_all(name, contents)?;
    archive.into_inner()?.finish()?;
    Ok(())
}

fn write_chart(repository: &str, output: &Path) -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let (source, chart) = (
        workspace().join("deploy/helm/picket"),
        scratch.path().join("picket"),
    );
    succeed(Command::new("cp").arg("-RL").args([&source, &chart]))?;
    fs::copy(workspace().join("LICENSE"), chart.join("LICENSE"))?;
    let values = chart.join("values.yaml");
    fs::write(
        &values,
        with_image(&fs::read_to_string(&values)?, repository)?,
    )?;
    let renderers = packages::ensure_renderers()?;
    let helm = renderers.iter().find(|(name, _)| *name == "PICKET_HELM");
    let mut package = Command::new(&helm.context("helm is missing")?.1);
    package.args(["package", "--version", VERSION, "--app-version", VERSION]);
    succeed(package.arg(chart).arg("--destination").arg(output))
}

/// Sets `image.repository` in the text of `values.yaml`, and drops the comment that asks for it.
fn with_image(values: &str, repository: &str) -> Result<String> {
    let parts = values.split_once("\nimage:\n").and_then(|(before, rest)| {
        let (comment, after) = rest.split_once("  repository: \"\"\n")?;
        let is_first_key = comment.lines().all(|line| line.starts_with("  #"));
        is_first_key.then_some((before, after))
    });
    let (before, after) =
        parts.context("`image` in the chart's values.yaml must begin with `repository: \"\"`")?;
    Ok(format!(
        "{before}\nimage:\n  repository: \"{repository}\"\n{after}"
    ))
}

fn write_install_script(base_url: &str, output: &Path) -> Result<()> {
    let script = INSTALL_SCRIPT.replacen("base_url=''", &format!("base_url='{base_url}'"), 1);
    let file = output.join("install.sh");
    fs::write(&file, script)?;
    Ok(fs::set_permissions(
        file,
        fs::Permissions::from_mode(0o755),
    )?)
}

/// Also lists the files that runs for other machines have left in the folder.
fn write_sums(output: &Path) -> Result<()> {
    let mut names = Vec::new();
    for entry in fs::read_dir(output)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let is_ours = name == "install.sh" || name.starts_with(&format!("picket-{VERSION}"));
        if is_ours && output.join(&name).is_file() {
            names.push(name);
        }
    }
    names.sort();
    let line = |name: &String| Ok(format!("{}  {name}\n", sha256_of(&output.join(name))?));
    let sums: String = names.iter().map(line).collect::<Result<_>>()?;
    Ok(fs::write(output.join("SHA256SUMS"), sums)?)
}

/// Returns this machine's target triple.
pub fn host() -> Result<String> {
    rustc_print("host-tuple")
}

fn rustc_print(what: &str) -> Result<String> {
    let printed = stdout_of(Command::new("rustc").args(["--print", what]))?;
    Ok(printed.trim().to_owned())
}

fn stdout_of(command: &mut Command) -> Result<String> {
    let output = command.output();
    let output = output.with_context(|| format!("cannot run {command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed: {errors}");
    Ok(String::from_utf8(output.stdout)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chart_gets_the_repository_as_its_default() {
        let values = include_str!("../../deploy/helm/picket/values.yaml");
        let changed = with_image(values, "registry.example/picket").unwrap();
        assert!(changed.contains("\nimage:\n  repository: \"registry.example/picket\"\n"));
        let tail = |text: &str| text.split_once("  tag:").unwrap().1.to_owned();
        assert_eq!(tail(&changed), tail(values));
    }

    #[test]
    fn refuses_addresses_that_would_break_the_chart_or_the_script() {
        assert!(parse_repository("registry.example:5000/team/picket").is_ok());
        for bad in ["", "a/Picket", "a/picket:1", "a/", "https://a/b", "a\"b"] {
            assert!(parse_repository(bad).is_err(), "{bad}");
        }
        assert!(parse_base_url("https://downloads.example/v0.1.0").is_ok());
        for bad in ["downloads.example", "https://a/it's", "https://a/b c"] {
            assert!(parse_base_url(bad).is_err(), "{bad}");
        }
    }
}
