//! Finds the recordings under a path.

use super::recording::Recording;
use super::{ReplayError, nab, petshop, read_text_file, stored};
use picket_files::table::Table;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Maximum depth of folders to search.
const FOLDER_DEPTH_MAX: usize = 8;
/// Extensions of the files to read in a folder.
const RECORDING_EXTENSIONS: [&str; 4] = ["csv", "json", "jsonl", "ndjson"];
/// Maximum number of characters of a header in an error message.
const HEADER_CHARS_SHOWN: usize = 80;

/// Returns the recordings in a directory, a file or an archive. Unpacks archives under `scratch`.
/// All NAB series form one recording. Each PetShop table is a separate recording, and those without
/// an injected fault come first. All files with OTLP requests form one recording.
///
/// # Errors
/// Returns a [`ReplayError`] if no file has a known format, or if a file is damaged. The error for
/// a damaged file contains its path and line.
pub fn open_recordings(path: &Path, scratch: &Path) -> Result<Vec<Recording>, ReplayError> {
    let root = if is_archive(path) {
        unpack_archive(path, scratch)?
    } else {
        path.to_owned()
    };
    let mut files = Vec::new();
    if root.is_file() {
        files.push(root.clone());
    } else {
        find_files(&root, 0, &mut files)?;
    }
    files.sort();
    let (mut series, mut tables, mut requests) = (Vec::new(), Vec::new(), Vec::new());
    for file in files {
        let text = read_text_file(&file)?;
        if stored::may_contain_requests(&text) {
            requests.extend(stored::parse_requests(&file, &text)?);
            continue;
        }
        let table = Table::parse(&text).map_err(|error| ReplayError::Malformed {
            path: file.clone(),
            line: error.line,
            why: error.why,
        })?;
        if petshop::has_petshop_header(&table) {
            tables.push(Recording::new(
                recording_name(&file, &root),
                petshop::parse_points(&file, &table)?,
            ));
        } else if let Some(columns) = nab::find_columns(&table) {
            series.extend(nab::parse_points(&file, &table, columns)?);
        } else if root.is_file() {
            let header = table
                .rows
                .first()
                .map(|row| row.cells.join(", "))
                .unwrap_or_default();
            let header: String = header.chars().take(HEADER_CHARS_SHOWN).collect();
            let why = format!(
                "expected a header with the columns `timestamp` and `value`, or a PetShop header, \
                 but the file begins with `{header}`"
            );
            return Err(ReplayError::Malformed {
                path: file,
                line: table.rows.first().map_or(1, |row| row.line),
                why,
            });
        }
    }
    tables.sort_by_key(|table| !table.name.contains("noissue"));
    if !series.is_empty() {
        tables.insert(0, Recording::new("nab".to_owned(), series));
    }
    if !requests.is_empty() {
        tables.push(Recording::from_requests("otlp".to_owned(), requests));
    }
    if tables.is_empty() {
        Err(ReplayError::Unknown {
            path: path.to_owned(),
        })
    } else {
        Ok(tables)
    }
}

fn is_archive(path: &Path) -> bool {
    let name = path
        .file_name()
        .map(|name| name.to_string_lossy().into_owned())
        .unwrap_or_default();
    path.is_file()
        && [".tar.xz", ".tar.gz", ".tgz", ".tar"]
            .iter()
            .any(|end| name.to_lowercase().ends_with(end))
}

/// Unpacks an archive with the system's `tar`, which rejects paths that lead out of the folder.
fn unpack_archive(path: &Path, scratch: &Path) -> Result<PathBuf, ReplayError> {
    std::fs::create_dir_all(scratch).map_err(|error| ReplayError::Io {
        path: scratch.to_owned(),
        error,
    })?;
    let failed = |why: String| ReplayError::Unpack {
        path: path.to_owned(),
        why,
    };
    let output = Command::new("tar")
        .arg("-xf")
        .arg(path)
        .arg("-C")
        .arg(scratch)
        .arg("--no-same-owner")
        .stdin(Stdio::null())
        .output()
        .map_err(|error| failed(error.to_string()))?;
    if output.status.success() {
        Ok(scratch.to_owned())
    } else {
        Err(failed(
            String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        ))
    }
}

fn find_files(dir: &Path, depth: usize, files: &mut Vec<PathBuf>) -> Result<(), ReplayError> {
    let io = |error| ReplayError::Io {
        path: dir.to_owned(),
        error,
    };
    for entry in std::fs::read_dir(dir).map_err(io)? {
        let entry = entry.map_err(io)?;
        let kind = entry.file_type().map_err(io)?;
        let path = entry.path();
        if kind.is_dir() && depth < FOLDER_DEPTH_MAX {
            find_files(&path, depth + 1, files)?;
        } else if kind.is_file()
            && path.extension().is_some_and(|extension| {
                RECORDING_EXTENSIONS
                    .iter()
                    .any(|known| extension.eq_ignore_ascii_case(known))
            })
        {
            files.push(path);
        }
    }
    Ok(())
}

/// Returns the name of a recording, for example `low_traffic/test/issue_9` for
/// `…/dataset/low_traffic/test/issue_9/metrics.csv`.
fn recording_name(file: &Path, root: &Path) -> String {
    let folder = if file
        .file_name()
        .is_some_and(|name| name == petshop::TABLE_FILE_NAME)
    {
        file.parent().unwrap_or(file)
    } else {
        file
    };
    let inside = folder.strip_prefix(root).unwrap_or(folder);
    if inside.as_os_str().is_empty() {
        folder.to_string_lossy().into_owned()
    } else {
        inside.to_string_lossy().into_owned()
    }
}
