//! Opens a data set, which is a folder or an archive.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Why a data set cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum DatasetError {
    #[error("{path}: {error}")]
    Io {
        /// The file or folder that cannot be read.
        path: PathBuf,
        error: std::io::Error,
    },
    #[error(
        "{path} cannot be unpacked by `{tool}`: {why} (Debian, Ubuntu: `apt-get install tar \
         xz-utils gzip`)"
    )]
    Unpack {
        path: PathBuf,
        /// The program that was used, for example `tar`.
        tool: &'static str,
        /// The program's error output.
        why: String,
    },
    /// A file has the wrong format.
    #[error("{path}{}: {why}", line_suffix(*line))]
    Malformed {
        path: PathBuf,
        /// The line, from 1; 0 if the error is about the whole file.
        line: usize,
        why: String,
    },
    /// A file or table that the data set needs is missing.
    #[error("{path} contains no {what}")]
    Missing {
        /// The path of the data set.
        path: PathBuf,
        what: String,
    },
}

fn line_suffix(line: usize) -> String {
    if line == 0 {
        String::new()
    } else {
        format!(", line {line}")
    }
}

/// An open data set. Dropping it removes the files that were unpacked for it.
pub struct Dataset {
    folder: PathBuf,
    _unpacked: Option<tempfile::TempDir>,
}

fn is_archive(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    [".tar.xz", ".tar.gz", ".tar"]
        .iter()
        .any(|end| name.ends_with(end))
}

/// Runs a program on a file and returns its output.
fn run_tool(
    command: &mut Command,
    tool: &'static str,
    path: &Path,
) -> Result<Vec<u8>, DatasetError> {
    let unpack = |why: String| DatasetError::Unpack {
        path: path.to_owned(),
        tool,
        why,
    };
    let out = command.output().map_err(|e| unpack(e.to_string()))?;
    if !out.status.success() {
        return Err(unpack(
            String::from_utf8_lossy(&out.stderr).trim().to_owned(),
        ));
    }
    Ok(out.stdout)
}

/// Reads a text file. Unpacks xz and gzip files, which are recognised by their first bytes and not
/// by their names.
///
/// # Errors
/// Returns an error if the file cannot be read or unpacked, or if it contains no text.
pub fn read_decompressed_text(path: &Path) -> Result<String, DatasetError> {
    let mut bytes = std::fs::read(path).map_err(|error| DatasetError::Io {
        path: path.to_owned(),
        error,
    })?;
    let packed = [("xz", &b"\xfd7zXZ\0"[..]), ("gzip", &b"\x1f\x8b"[..])];
    if let Some((tool, _)) = packed
        .into_iter()
        .find(|(_, magic)| bytes.starts_with(magic))
    {
        let file = std::fs::File::open(path).map_err(|error| DatasetError::Io {
            path: path.to_owned(),
            error,
        })?;
        // The file goes through stdin, because both programs refuse files
        // without the right extension.
        bytes = run_tool(Command::new(tool).arg("-dc").stdin(file), tool, path)?;
    }
    let text = picket_files::text::decode(&bytes).map(Into::into);
    text.map_err(|error| DatasetError::Malformed {
        path: path.to_owned(),
        line: 0,
        why: error.to_string(),
    })
}

impl Dataset {
    /// Opens a folder, an archive or a folder of archives. Archives are unpacked into a temporary
    /// folder, together with copies of the plain files beside them.
    ///
    /// # Errors
    /// Returns an error if something cannot be read or unpacked.
    pub fn open(path: &Path) -> Result<Self, DatasetError> {
        let io = |at: &Path| {
            let at = at.to_owned();
            move |error| DatasetError::Io { path: at, error }
        };
        let meta = std::fs::metadata(path).map_err(io(path))?;
        let beside: Vec<PathBuf> = if meta.is_dir() {
            let listed = std::fs::read_dir(path).map_err(io(path))?;
            listed
                .map(|entry| Ok(entry?.path()))
                .collect::<Result<_, _>>()
                .map_err(io(path))?
        } else {
            vec![path.to_owned()]
        };
        if !beside.iter().any(|p| is_archive(p)) {
            return Ok(Self {
                folder: path.to_owned(),
                _unpacked: None,
            });
        }
        let unpacked = tempfile::tempdir().map_err(io(&std::env::temp_dir()))?;
        for file in beside.iter().filter(|p| p.is_file()) {
            if !is_archive(file) {
                std::fs::copy(
                    file,
                    unpacked.path().join(file.file_name().unwrap_or_default()),
                )
                .map_err(io(file))?;
                continue;
            }
            run_tool(
                Command::new("tar")
                    .arg("-xf")
                    .arg(file)
                    .arg("-C")
                    .arg(unpacked.path()),
                "tar",
                file,
            )?;
        }
        Ok(Self {
            folder: unpacked.path().to_owned(),
            _unpacked: Some(unpacked),
        })
    }

    /// Returns the folder with the files.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns every file in the folder and its subfolders, sorted.
    ///
    /// # Errors
    /// Returns an error if a folder cannot be read.
    pub fn files(&self) -> Result<Vec<PathBuf>, DatasetError> {
        let (mut left, mut found) = (vec![self.folder().to_owned()], Vec::new());
        while let Some(folder) = left.pop() {
            let io = |error| DatasetError::Io {
                path: folder.clone(),
                error,
            };
            for entry in std::fs::read_dir(&folder).map_err(io)? {
                let path = entry.map_err(io)?.path();
                if path.is_dir() {
                    left.push(path)
                } else {
                    found.push(path)
                }
            }
        }
        found.sort();
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opens_folders_and_archives() {
        let home = tempfile::tempdir().unwrap();
        let plain = home.path().join("plain");
        std::fs::create_dir_all(plain.join("data/a")).unwrap();
        std::fs::write(plain.join("data/a/x.csv"), "1,2").unwrap();
        let packed = home.path().join("packed");
        std::fs::create_dir(&packed).unwrap();
        let archive = packed.join("set.tar");
        let made = Command::new("tar")
            .arg("-cf")
            .arg(&archive)
            .arg("-C")
            .arg(&plain)
            .arg("data")
            .status()
            .unwrap();
        assert!(made.success());
        std::fs::write(packed.join("labels.json"), "{}").unwrap();
        for (path, count) in [(&plain, 1), (&archive, 1), (&packed, 2)] {
            let set = Dataset::open(path).unwrap();
            let files = set.files().unwrap();
            assert_eq!(files.len(), count, "{files:?}");
            assert!(files[0].ends_with("data/a/x.csv"), "{files:?}");
        }
        std::fs::write(packed.join("bad.tar.xz"), "no archive").unwrap();
        assert!(matches!(
            Dataset::open(&packed),
            Err(DatasetError::Unpack { .. })
        ));
        assert!(matches!(
            Dataset::open(&home.path().join("absent")),
            Err(DatasetError::Io { .. })
        ));
    }
}
