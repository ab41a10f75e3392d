//! Finds a compiler for WebAssembly: rustup's target if it is installed or can be installed,
//! otherwise Debian's packages.
//!
//! Debian's packages are unpacked into a cache folder and not installed, because they
//! conflict with rustup. They contain no compiled standard library for the target, so it is
//! built once from the sources.

use super::WASM_TARGET;
use super::step::BuildStep;
use crate::cargo::cargo;
use anyhow::{Context as _, Result, bail};
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The Debian packages of the WebAssembly compiler and its linker.
const DEBIAN_WASM_PACKAGES: [&str; 12] = [
    "rustc-web",
    "cargo-web",
    "rust-web-src",
    "libstd-rust-web-dev",
    "libstd-rust-web-1.96",
    "libllvm22",
    "lld-22",
    "libgit2-1.5",
    "libmbedtls14",
    "libmbedx509-1",
    "libmbedcrypto7",
    "libhttp-parser2.9",
];

/// Environment variables that would break a build with the other compiler.
const CONFLICTING_ENV: [&str; 10] = [
    "RUSTUP_TOOLCHAIN",
    "RUSTC_WRAPPER",
    "RUSTC_WORKSPACE_WRAPPER",
    "RUSTFLAGS",
    "CARGO_ENCODED_RUSTFLAGS",
    "CARGO_BUILD_TARGET",
    "CARGO_TARGET_DIR",
    "CARGO_UNSTABLE_FEATURE_UNIFICATION",
    "CARGO_RESOLVER_FEATURE_UNIFICATION",
    "__CARGO_TEST_CHANNEL_OVERRIDE_DO_NOT_USE_THIS",
];

pub enum Toolchain {
    /// The toolchain that runs this program.
    Rustup,
    /// Debian's compiler, with the folder into which its packages were unpacked.
    Debian(PathBuf),
}

impl Toolchain {
    /// Returns a cargo command that uses this toolchain.
    pub fn cargo(&self) -> Command {
        match self {
            Self::Rustup => {
                let mut cargo = cargo();
                CONFLICTING_ENV
                    .iter()
                    .filter(|name| **name != "RUSTUP_TOOLCHAIN")
                    .for_each(|name| _ = cargo.env_remove(name));
                cargo.env("CARGO_ENCODED_RUSTFLAGS", remap_local_paths(None));
                cargo
            }
            Self::Debian(root) => debian_cargo(root),
        }
    }
}

/// Finds a compiler and downloads what is missing.
/// `PICKET_WASM_TOOLCHAIN=rustup|debian` forces one.
///
/// # Errors
/// Returns an error that says what to install if no compiler is available.
pub fn find() -> Result<Toolchain> {
    match std::env::var("PICKET_WASM_TOOLCHAIN").as_deref() {
        Ok("rustup") => ensure_rustup_target().context("PICKET_WASM_TOOLCHAIN=rustup is set"),
        Ok("debian") => ensure_debian_toolchain().context("PICKET_WASM_TOOLCHAIN=debian is set"),
        Ok("") | Err(_) => ensure_rustup_target().or_else(|of_rustup| {
            ensure_debian_toolchain().with_context(|| {
                format!(
                    "no compiler for {WASM_TARGET}: {of_rustup:#}, and Debian's packages are \
                     unavailable. Install the target (`rustup target add {WASM_TARGET}`, or your \
                     system's package for it), then try again"
                )
            })
        }),
        Ok(other) => bail!("PICKET_WASM_TOOLCHAIN is `{other}`; expected `rustup` or `debian`"),
    }
}

fn ensure_rustup_target() -> Result<Toolchain> {
    if target_is_installed() {
        return Ok(Toolchain::Rustup);
    }
    let step = BuildStep::begin("fetch the WebAssembly target");
    let mut add = Command::new("rustup");
    add.args(["target", "add", WASM_TARGET]);
    step.run(add, "rustup")?;
    if target_is_installed() {
        Ok(Toolchain::Rustup)
    } else {
        bail!("rustup added {WASM_TARGET}, but the compiler in use does not see it")
    }
}

fn target_is_installed() -> bool {
    let rustc = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let Ok(out) = Command::new(rustc)
        .args(["--print", "target-libdir", "--target", WASM_TARGET])
        .output()
    else {
        return false;
    };
    contains_std(Path::new(String::from_utf8_lossy(&out.stdout).trim()))
}

fn contains_std(folder: &Path) -> bool {
    fs::read_dir(folder)
        .is_ok_and(|mut files| files.any(|file| file.is_ok_and(|f| is_std_library_file(&f.path()))))
}

fn is_std_library_file(path: &Path) -> bool {
    let name = path
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned();
    name.starts_with("libstd-")
        && path
            .extension()
            .is_some_and(|extension| extension == "rlib")
}

fn cache_dir() -> Result<PathBuf> {
    let base = std::env::var_os("XDG_CACHE_HOME")
        .filter(|path| !path.is_empty())
        .map(PathBuf::from);
    let base =
        base.or_else(|| std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache")));
    Ok(base
        .context(
            "neither XDG_CACHE_HOME nor HOME is set: there is no folder to keep the compiler in",
        )?
        .join("picket/wasm-toolchain"))
}

fn ensure_debian_toolchain() -> Result<Toolchain> {
    let cache = cache_dir()?;
    fs::create_dir_all(&cache).with_context(|| format!("cannot create {}", cache.display()))?;
    let lock = fs::File::create(cache.join("lock"))
        .with_context(|| format!("cannot write in {}", cache.display()))?;
    // Two builds at the same time would overwrite each other's files.
    lock.lock()
        .context("cannot lock the compiler's cache folder")?;
    let root = cache.join("root");
    if !root.join("usr/bin/rustc").exists() {
        download_and_unpack_packages(&cache, &root)?;
    }
    let libraries = root.join("usr/lib/rustlib").join(WASM_TARGET).join("lib");
    if !contains_std(&libraries) {
        build_std(&cache, &root, &libraries)?;
    }
    Ok(Toolchain::Debian(root))
}

fn download_and_unpack_packages(cache: &Path, root: &Path) -> Result<()> {
    let packages = cache.join("packages");
    fs::create_dir_all(&packages)?;
    download_packages(&packages)?;
    let step = BuildStep::begin("unpack Debian's WebAssembly compiler");
    let staging = cache.join("root.new");
    super::reset_folder(&staging)?;
    for package in super::read_dir(&packages)? {
        let done = Command::new("dpkg-deb")
            .arg("-x")
            .arg(&package)
            .arg(&staging)
            .output()
            .context("cannot start dpkg-deb")?;
        if !done.status.success() {
            bail!(
                "cannot unpack {}: {}",
                package.display(),
                String::from_utf8_lossy(&done.stderr).trim()
            );
        }
    }
    fs::rename(&staging, root)
        .with_context(|| format!("cannot move the compiler to {}", root.display()))?;
    // This frees 147 MB.
    fs::remove_dir_all(&packages)?;
    step.done("");
    Ok(())
}

fn download_packages(folder: &Path) -> Result<()> {
    let fetch = || {
        let step = BuildStep::begin("download Debian's WebAssembly compiler");
        let mut apt = Command::new("apt-get");
        apt.current_dir(folder)
            .args(["-o", "APT::Sandbox::User=root", "download"])
            .args(DEBIAN_WASM_PACKAGES);
        step.run(apt, "147 MB")
    };
    let Err(first) = fetch() else { return Ok(()) };
    // A new container has no package lists yet.
    let step = BuildStep::begin("refresh the package lists");
    let refreshed = [
        &["apt-get", "update"][..],
        &["sudo", "-n", "apt-get", "update"],
    ]
    .into_iter()
    .any(|words| {
        let mut command = Command::new(words[0]);
        command.args(&words[1..]);
        step.run(command, "").is_ok()
    });
    if refreshed {
        fetch()
    } else {
        Err(first.context("run `sudo apt-get update`, then try again"))
    }
}

fn debian_cargo(root: &Path) -> Command {
    let usr = root.join("usr");
    // Debian's cargo needs shared libraries that may be missing. If it does not start, the current
    // cargo runs Debian's rustc instead.
    let theirs = usr.join("bin/cargo");
    let libraries = library_path(&usr);
    let runs = Command::new(&theirs)
        .arg("--version")
        .env("LD_LIBRARY_PATH", &libraries)
        .output()
        .is_ok_and(|out| out.status.success());
    let mut cargo = if runs { Command::new(theirs) } else { cargo() };
    for name in CONFLICTING_ENV {
        cargo.env_remove(name);
    }
    cargo
        .env("LD_LIBRARY_PATH", libraries)
        .env("RUSTC", usr.join("bin/rustc"))
        .env("RUSTC_BOOTSTRAP", "1")
        .env("CARGO_ENCODED_RUSTFLAGS", remap_local_paths(Some(root)))
        .env(
            "CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_LINKER",
            usr.join("bin/wasm-ld-22"),
        );
    cargo
}

/// Returns the compiler flags that remove local paths from the WebAssembly module, whose panic
/// messages contain source paths.
fn remap_local_paths(toolchain: Option<&Path>) -> String {
    let usual = || std::env::home_dir().unwrap_or_default().join(".cargo");
    let cargo_home = std::env::var_os("CARGO_HOME").map_or_else(usual, PathBuf::from);
    let registries = fs::read_dir(cargo_home.join("registry/src"))
        .into_iter()
        .flatten()
        .flatten();
    let folders = registries
        .map(|registry| registry.path())
        .chain(toolchain.map(Path::to_owned));
    let flags: Vec<_> = folders
        .map(|folder| format!("--remap-path-prefix={}=", folder.display()))
        .collect();
    flags.join("\x1f")
}

fn library_path(usr: &Path) -> OsString {
    let own = usr
        .join("lib")
        .join(format!("{}-linux-gnu", std::env::consts::ARCH));
    let mut path = own.into_os_string();
    if let Some(more) = std::env::var_os("LD_LIBRARY_PATH").filter(|more| !more.is_empty()) {
        path.push(":");
        path.push(more);
    }
    path
}

/// Compiles the standard library once, as a dependency of an empty program, and copies it to where
/// the compiler looks for it.
fn build_std(cache: &Path, root: &Path, libraries: &Path) -> Result<()> {
    let step = BuildStep::begin("compile Rust's standard library for WebAssembly");
    let hello = cache.join("hello");
    super::reset_folder(&hello)?;
    fs::create_dir_all(hello.join("src"))?;
    let manifest = "[package]\nname = \"hello\"\nversion = \"0.0.0\"\nedition = \"2021\"\n\n[workspace]\n\n\
        [profile.release]\nopt-level = \"z\"\npanic = \"abort\"\n";
    fs::write(hello.join("Cargo.toml"), manifest)?;
    fs::write(hello.join("src/main.rs"), "fn main() {}\n")?;
    let mut cargo = debian_cargo(root);
    cargo.current_dir(&hello).args([
        "build",
        "--release",
        "--target",
        WASM_TARGET,
        "-Z",
        "build-std=std,panic_abort",
    ]);
    cargo.arg("--target-dir").arg(hello.join("target"));
    step.run(cargo, "once, about a minute")?;
    let staging = libraries.with_extension("new");
    super::reset_folder(&staging)?;
    for file in super::read_dir(&hello.join("target").join(WASM_TARGET).join("release/deps"))? {
        let name = file
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        if name.starts_with("lib") && (name.ends_with(".rlib") || name.ends_with(".rmeta")) {
            fs::copy(&file, staging.join(name))?;
        }
    }
    if libraries.exists() {
        fs::remove_dir_all(libraries)?;
    }
    fs::rename(&staging, libraries)
        .with_context(|| format!("cannot put the standard library at {}", libraries.display()))?;
    fs::remove_dir_all(&hello)?;
    Ok(())
}
