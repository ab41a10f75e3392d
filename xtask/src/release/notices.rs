//! Writes Picket's licence and the notices of everything that is shipped with it.

use super::components::{Component, rust_notices};
use crate::cargo::workspace;
use anyhow::{Context as _, Result};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

const INTRODUCTION: &str = "\
Picket's own licence is in the file LICENSE. Picket comes with the parts below, each under its own
licence. The numbers refer to the texts at the end of this file. Where a text leaves the copyright
holders open, they are the part's authors.
";

/// The GPL asks this of anyone who passes on programs without their source.
pub const SOURCE_OFFER: &str = "
Offer of source code

This image holds unchanged packages of Debian or Ubuntu, some of them under the GNU GPL or LGPL. The
entry of each names its source package and version. `apt-get source NAME=VERSION` downloads it, and
https://snapshot.debian.org and https://launchpad.net/ubuntu keep older versions.

For three years after last distributing this image, its publisher will also give anyone the complete
source of these packages, for no more than the cost of sending it. Ask where you got the image.
";

/// Writes `LICENSE`, `NOTICES.txt` and `NOTICES-rust.html` into `folder`.
pub fn write(components: &[Component], offer: &str, folder: &Path) -> Result<()> {
    fs::create_dir_all(folder)?;
    fs::copy(workspace().join("LICENSE"), folder.join("LICENSE"))?;
    let rust = rust_notices()?.join("COPYRIGHT-library.html");
    fs::copy(&rust, folder.join("NOTICES-rust.html"))
        .with_context(|| format!("cannot copy {}", rust.display()))?;
    let notices = format!("{INTRODUCTION}{offer}{}", list(components)?);
    Ok(fs::write(folder.join("NOTICES.txt"), notices)?)
}

/// Prints each text once, because hundreds of crates share a few licences.
fn list(components: &[Component]) -> Result<String> {
    let (mut out, mut texts) = (String::new(), Vec::<Vec<u8>>::new());
    for part in components {
        let title = format!("{} {}", part.name, part.version);
        writeln!(out, "\n{}\n    {}", title.trim_end(), part.origin)?;
        if let Some(licence) = &part.licence {
            writeln!(out, "    Licence: {licence}")?;
        }
        let mut numbers = std::collections::BTreeSet::new();
        for file in &part.texts {
            let text = fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
            let place = texts.iter().position(|known| *known == text);
            numbers.insert(1 + place.unwrap_or(texts.len()));
            texts.extend(place.is_none().then_some(text));
        }
        if !numbers.is_empty() {
            writeln!(out, "    Texts: {:?}", Vec::from_iter(numbers))?;
        }
    }
    for (number, text) in (1..).zip(&texts) {
        let text = String::from_utf8_lossy(text);
        writeln!(
            out,
            "\n======== Text {number} ========\n\n{}",
            text.trim_end()
        )?;
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_with_the_same_text_share_its_number() {
        let folder = tempfile::tempdir().unwrap();
        let part = |(name, text): (&str, &str)| {
            fs::write(folder.path().join(name), text).unwrap();
            Component {
                name: name.into(),
                texts: vec![folder.path().join(name)],
                ..Component::default()
            }
        };
        let listed = list(&[("a", "one"), ("b", "two"), ("c", "one")].map(part)).unwrap();
        assert_eq!(
            Vec::from_iter(listed.split_whitespace())
                .join(" ")
                .replace("========", "="),
            "a Texts: [1] b Texts: [2] c Texts: [1] = Text 1 = one = Text 2 = two"
        );
    }
}
