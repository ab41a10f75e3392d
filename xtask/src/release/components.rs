//! Lists what the program and the image are made of, for the notices and the bill of materials.

use super::{LAB_PACKAGE, VERSION, rustc_print, stdout_of};
use crate::cargo::{cargo, workspace};
use crate::image::FEATURES;
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const PINNED_MODELS: &str = include_str!("../../../shared/embedding/src/model.rs");
/// The models that `deploy/image-root.sh` installs, with the licences that their cards state.
const MODELS: [(&str, &str); 2] = [
    ("sentence-transformers/all-MiniLM-L6-v2", "Apache-2.0"),
    ("cross-encoder/ms-marco-MiniLM-L6-v2", "Apache-2.0"),
];
const LICENCE_FILE_PREFIXES: [&str; 6] = [
    "license",
    "licence",
    "unlicense",
    "copying",
    "copyright",
    "notice",
];

#[derive(Default)]
pub struct Component {
    /// A component type of CycloneDX.
    pub kind: &'static str,
    pub name: String,
    pub version: String,
    /// The package URL, by which scanners look up vulnerabilities.
    pub purl: Option<String>,
    /// An SPDX expression, if the component states one.
    pub licence: Option<String>,
    /// Who made it, or where its source is.
    pub origin: String,
    /// Files whose text belongs in the notices.
    pub texts: Vec<PathBuf>,
}

/// Returns the toolchain's folder with the notices of the standard library and common licences.
pub fn rust_notices() -> Result<PathBuf> {
    let folder = Path::new(&rustc_print("sysroot")?).join("share/doc/rust");
    ensure!(
        folder.join("licenses").is_dir(),
        "{} lacks the notices of Rust's standard library; use a toolchain from rustup",
        folder.display()
    );
    Ok(folder)
}

/// Returns what is compiled into the programs for a target, including the dashboard's page.
pub fn of_program(target: &str) -> Result<Vec<Component>> {
    let mut all = crates(target)?;
    let rustc = stdout_of(Command::new("rustc").arg("--version"))?;
    all.push(Component {
        kind: "library",
        name: "Rust standard library".into(),
        version: rustc.split(' ').nth(1).unwrap_or_default().into(),
        licence: Some("MIT OR Apache-2.0".into()),
        origin: "Its notices are in NOTICES-rust.html.".into(),
        ..Component::default()
    });
    all.push(Component {
        kind: "file",
        name: "Inter".into(),
        licence: Some("OFL-1.1".into()),
        origin: "The dashboard's font, from https://github.com/rsms/inter".into(),
        texts: vec![workspace().join("dashboard/ui/page/inter-license.txt")],
        ..Component::default()
    });
    if target.contains("-linux-") {
        all.push(Component {
            kind: "file",
            name: "Picket's eBPF probe".into(),
            version: VERSION.into(),
            origin: "It declares the licence \"Dual BSD/GPL\" to the kernel: a BSD licence or \
                     version 2 of the GPL, as you choose. Its source is shared/flows/bpf/probe.c."
                .into(),
            texts: vec![
                workspace().join("shared/flows/bpf/probe.c"),
                rust_notices()?.join("licenses/GPL-2.0-only.txt"),
            ],
            ..Component::default()
        });
    }
    Ok(all)
}

fn crates(target: &str) -> Result<Vec<Component>> {
    let ask = |arguments: &[&str]| {
        stdout_of(
            cargo()
                .current_dir(workspace())
                .args(arguments)
                .arg("--locked"),
        )
    };
    // `cargo metadata` unites the features of the whole workspace, so it would list too much.
    let tree = [
        "tree",
        "--edges=normal,no-proc-macro",
        "--prefix=none",
        "--color=never",
    ];
    let program = [
        "--package=picket",
        LAB_PACKAGE,
        FEATURES,
        "--target",
        target,
    ];
    let page = [
        "--package=picket-dashboard-ui",
        "--target=wasm32-unknown-unknown",
    ];
    let trees = ask(&[&tree[..], &program].concat())? + &ask(&[&tree[..], &page].concat())?;
    let linked: BTreeSet<_> = (trees.lines())
        .filter_map(|line| line.split_once(" v"))
        .filter_map(|(name, rest)| Some((name, rest.split(' ').next()?)))
        .collect();

    #[derive(serde::Deserialize)]
    struct Metadata {
        packages: Vec<Package>,
    }
    let metadata: Metadata =
        serde_json::from_str(&ask(&["metadata", "--format-version=1", FEATURES])?)?;
    let standard_texts = rust_notices()?.join("licenses");
    (metadata.packages.into_iter())
        .filter(|found| found.source.is_some() && linked.contains(&(&*found.name, &*found.version)))
        .map(|found| found.into_component(&standard_texts))
        .collect()
}

#[derive(serde::Deserialize)]
struct Package {
    name: String,
    version: String,
    source: Option<String>,
    license: Option<String>,
    authors: Vec<String>,
    manifest_path: PathBuf,
}

impl Package {
    fn into_component(self, standard_texts: &Path) -> Result<Component> {
        let Self { name, version, .. } = self;
        let licence = self
            .license
            .map(|old| old.replace(" / ", "/").replace('/', " OR "));
        let folder = self.manifest_path.with_file_name("");
        let mut texts = licence_files(&folder)?;
        // Many crates are published without their licence file. One in a subfolder is another's.
        if !texts
            .iter()
            .any(|file| file.parent() == Some(folder.as_path()))
        {
            let ids = licence.iter().flat_map(|text| text.split([' ', '(', ')']));
            let standard = ids.map(|id| standard_texts.join(format!("{id}.txt")));
            texts.extend(standard.filter(|file| file.is_file()));
        }
        ensure!(
            !texts.is_empty(),
            "the crate {name} {version} has no licence file, and {} has no text for its licence; \
             ask its authors to publish one, or replace the crate",
            standard_texts.display()
        );
        let authors = match self.authors.is_empty() {
            true => format!("the authors of {name}"),
            false => self.authors.join(", "),
        };
        Ok(Component {
            kind: "library",
            purl: purl("cargo", &name, &version),
            origin: format!("By {authors}. Source: https://crates.io/crates/{name}/{version}"),
            name,
            version,
            licence,
            texts,
        })
    }
}

/// Searches subfolders too, because crates such as ring bundle the code of others.
fn licence_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let is_named_so = |path: &Path| {
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase();
        let name = name.trim_start_matches('.');
        LICENCE_FILE_PREFIXES
            .iter()
            .any(|prefix| name.starts_with(prefix))
    };
    let mut files = Vec::new();
    for entry in
        fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?
    {
        let path = entry?.path();
        let is_code = path
            .extension()
            .is_some_and(|end| end == "rs" || end == "go");
        if path.is_dir() {
            files.extend(licence_files(&path)?);
        } else if !is_code && (is_named_so(&path) || is_named_so(folder)) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// Returns what the image in `root` holds besides `picket`.
pub fn of_image(root: &Path, renderers: &[(&str, PathBuf)]) -> Result<Vec<Component>> {
    let mut all = models()?;
    for (_, program) in renderers {
        all.extend(go_program(program)?);
    }
    let system = fs::read_to_string(root.join("usr/lib/os-release"))?;
    let system = system.lines().find_map(|line| line.strip_prefix("ID="));
    let status = fs::read_to_string(root.join("var/lib/dpkg/status"))?;
    all.extend(system_packages(
        &status,
        system.context("the image's os-release has no ID")?,
    ));
    Ok(all)
}

fn models() -> Result<Vec<Component>> {
    let describe = |(name, licence): (&str, &str)| {
        let revision = (PINNED_MODELS.split_once(&format!("repository: \"{name}\",")))
            .and_then(|(_, rest)| {
                rest.trim_start()
                    .strip_prefix("revision: \"")?
                    .split('"')
                    .next()
            })
            .with_context(|| format!("picket-embedding does not pin {name}; update MODELS"))?;
        Ok(Component {
            kind: "machine-learning-model",
            name: name.into(),
            version: revision.into(),
            purl: purl("huggingface", name, revision),
            licence: Some(licence.into()),
            origin: format!("A model from https://huggingface.co/{name}"),
            texts: vec![rust_notices()?.join(format!("licenses/{licence}.txt"))],
        })
    };
    MODELS.into_iter().map(describe).collect()
}

/// Returns Helm or Kustomize, and the modules that Go has recorded in it.
fn go_program(file: &Path) -> Result<Vec<Component>> {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let mut ask = Command::new(file);
    ask.arg("version")
        .args((name == "helm").then_some("--short"));
    let version = stdout_of(&mut ask)?.trim().to_owned();
    let mut texts = conda_licence_files(file)?;
    if texts.is_empty() {
        eprintln!(
            "warning: {} did not come from conda-forge, so the notices name its Go modules but \
             lack their licence texts (xtask/README.md#notices)",
            file.display()
        );
        texts.push(rust_notices()?.join("licenses/Apache-2.0.txt"));
    }
    let bytes = fs::read(file)?;
    let lines = bytes
        .split(|byte| *byte == b'\n')
        .filter(|line| line.starts_with(b"dep\t"));
    let modules: BTreeSet<_> = lines.filter_map(|line| str::from_utf8(line).ok()).collect();
    let modules = modules.into_iter().filter_map(|line| {
        let mut fields = line.split('\t').skip(1);
        let (module, version) = (fields.next()?, fields.next()?);
        Some(Component {
            kind: "library",
            name: module.into(),
            version: version.into(),
            purl: purl("golang", module, version).filter(|_| version.starts_with('v')),
            origin: format!(
                "A Go module in {name}. Licence and source: https://pkg.go.dev/{module}"
            ),
            ..Component::default()
        })
    });
    let program = Component {
        kind: "application",
        name: name.to_string(),
        version,
        purl: None,
        licence: Some("Apache-2.0".into()),
        origin: format!("The program /usr/local/bin/{name}."),
        texts,
    };
    Ok(std::iter::once(program).chain(modules).collect())
}

/// Unlike the makers' downloads, conda-forge's packages have the licences of all Go modules.
fn conda_licence_files(program: &Path) -> Result<Vec<PathBuf>> {
    let own_file = json!(Path::new("bin").join(program.file_name().unwrap_or_default()));
    let records = fs::read_dir(program.canonicalize()?.with_file_name("../conda-meta"));
    for record in records.into_iter().flatten() {
        let record: Value = serde_json::from_slice(&fs::read(record?.path())?).unwrap_or_default();
        let folder = record["extracted_package_dir"].as_str().unwrap_or_default();
        let folder = Path::new(folder).join("info/licenses");
        if record["files"]
            .as_array()
            .is_some_and(|files| files.contains(&own_file))
            && folder.is_dir()
        {
            return licence_files(&folder);
        }
    }
    Ok(Vec::new())
}

/// Reads the status file of dpkg.
fn system_packages(status: &str, system: &str) -> Vec<Component> {
    let describe = |paragraph: &str| {
        let fields: BTreeMap<_, _> = paragraph
            .lines()
            .filter_map(|line| line.split_once(": "))
            .collect();
        let (name, version) = (*fields.get("Package")?, *fields.get("Version")?);
        // dpkg leaves out the source's name and version where they equal the package's.
        let source = fields.get("Source").unwrap_or(&name).trim_end_matches(')');
        let (source, source_version) = source.split_once(" (").unwrap_or((source, version));
        Some(Component {
            kind: "library",
            name: name.into(),
            version: version.into(),
            purl: purl(&format!("deb/{system}"), name, version),
            origin: format!(
                "Built from the {system} source package {source}={source_version}. Its notices \
                 are in /usr/share/doc/{name}/copyright."
            ),
            ..Component::default()
        })
    };
    status.split("\n\n").filter_map(describe).collect()
}

fn purl(kind: &str, name: &str, version: &str) -> Option<String> {
    Some(format!("pkg:{kind}/{name}@{version}").replace('+', "%2B"))
}

/// Returns a document in CycloneDX 1.6.
pub fn bill_of_materials(components: &[Component]) -> Value {
    let describe = |part: &Component| {
        let mut entry = json!({"type": part.kind, "name": part.name, "description": part.origin});
        if !part.version.is_empty() {
            entry["version"] = json!(part.version);
        }
        if let Some(purl) = &part.purl {
            entry["purl"] = json!(purl);
        }
        if let Some(licence) = &part.licence {
            entry["licenses"] = json!([{"expression": licence}]);
        }
        entry
    };
    let picket = json!({"type": "application", "name": "picket", "version": VERSION,
        "licenses": [{"expression": env!("CARGO_PKG_LICENSE")}]});
    json!({"bomFormat": "CycloneDX", "specVersion": "1.6", "version": 1,
        "metadata": {"component": picket},
        "components": Vec::from_iter(components.iter().map(describe))})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_system_package_names_its_exact_source() {
        let status = "Package: git\nVersion: 1:2.39\n\nPackage: libc6\nSource: glibc\nVersion: 2.36\n\n\
                      Package: tini\nSource: tini (0.19-1)\nVersion: 0.19-1+b3\n\n";
        let found = system_packages(status, "debian");
        assert_eq!(found.len(), 3);
        for (package, source) in found
            .iter()
            .zip(["git=1:2.39.", "glibc=2.36.", "tini=0.19-1."])
        {
            assert!(package.origin.contains(source), "{}", package.origin);
        }
        let bill = bill_of_materials(&found);
        assert_eq!(
            bill["components"][2]["purl"],
            "pkg:deb/debian/tini@0.19-1%2Bb3"
        );
    }

    #[test]
    fn lists_the_models_that_the_image_installs() {
        let script = include_str!("../../../deploy/image-root.sh");
        let installed = script
            .lines()
            .filter_map(|line| line.strip_prefix("install_model "));
        let installed = Vec::from_iter(installed.filter_map(|rest| rest.split(' ').next()));
        let models = models().unwrap();
        let listed = models
            .iter()
            .filter_map(|model| model.name.rsplit('/').next());
        assert_eq!(Vec::from_iter(listed), installed);
        assert!(models.iter().all(|model| model.version.len() == 40));
    }

    #[test]
    fn a_crate_without_a_licence_file_gets_the_standard_text_or_is_refused() {
        let (folder, standard) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let texts_for = |licence: &str| {
            let package = json!({"name": "a", "version": "1.0.0", "license": licence,
                "authors": [], "manifest_path": folder.path().join("Cargo.toml")});
            let package: Package = serde_json::from_value(package).unwrap();
            package
                .into_component(standard.path())
                .map(|found| found.texts)
        };
        let (mit, own) = (
            standard.path().join("MIT.txt"),
            folder.path().join("LICENSE"),
        );
        fs::write(&mit, "").unwrap();
        assert_eq!(texts_for("Zlib/MIT").unwrap(), [mit]);
        assert!(texts_for("Zlib").is_err());
        fs::write(&own, "").unwrap();
        assert_eq!(texts_for("MIT").unwrap(), [own]);
    }
}
