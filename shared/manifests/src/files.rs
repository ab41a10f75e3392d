//! Finds and reads the files that hold manifests.

use crate::{FILE_BYTES_MAX, Limit, Manifests, Place, ReadError, Skipped};
use std::collections::BTreeSet;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

/// The files that are read in a folder.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

impl Manifests {
    /// Reads a file of any name, or the YAML and JSON files of a folder and its subfolders.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or exceeds a limit.
    pub fn read_path(&mut self, path: &Path) -> Result<(), ReadError> {
        if path.is_dir() {
            self.read_folder(path, &mut BTreeSet::new())
        } else {
            let text = picket_files::read_text_up_to(path, FILE_BYTES_MAX);
            self.add_file(&path.to_string_lossy(), text)
        }
    }

    /// Reads a stream to its end. Messages call it `name`.
    ///
    /// # Errors
    /// Returns an error if the stream cannot be read or exceeds a limit.
    pub fn read_stream(&mut self, name: &str, stream: &mut dyn Read) -> Result<(), ReadError> {
        let mut bytes = Vec::new();
        let read = stream.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
        let text = read.and_then(|length| {
            if length as u64 > FILE_BYTES_MAX {
                return Err(ErrorKind::FileTooLarge.into());
            }
            picket_files::text::decode(&bytes)
                .map(Into::into)
                .map_err(|error| std::io::Error::new(ErrorKind::InvalidData, error))
        });
        drop(bytes);
        self.add_file(name, text)
    }

    fn add_file(&mut self, name: &str, text: std::io::Result<String>) -> Result<(), ReadError> {
        let place = Place::new(name, None);
        match text {
            // `cat` leaves the byte-order mark of each file in the middle of its output.
            Ok(text) if text.contains('\u{feff}') => {
                self.add_text(name, &text.replace('\u{feff}', ""))
            }
            Ok(text) => self.add_text(name, &text),
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                self.skip(&place, format!("it {error}"));
                Ok(())
            }
            Err(error) if error.kind() == ErrorKind::FileTooLarge => {
                Err(ReadError::Refused(place, Limit::Size))
            }
            Err(error) => Err(ReadError::Unreadable(place.file, error)),
        }
    }

    /// `seen` ends the loops that symbolic links can form.
    fn read_folder(
        &mut self,
        folder: &Path,
        seen: &mut BTreeSet<PathBuf>,
    ) -> Result<(), ReadError> {
        let unreadable = |error| ReadError::Unreadable(folder.to_string_lossy().into(), error);
        if !seen.insert(folder.canonicalize().map_err(unreadable)?) {
            return Ok(());
        }
        let paths: std::io::Result<BTreeSet<_>> = std::fs::read_dir(folder)
            .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
        for path in paths.map_err(unreadable)? {
            match why_unopened(&path) {
                Some(why) => self.unopened.push(Skipped {
                    place: Place::new(&path.to_string_lossy(), None),
                    why: why.to_owned(),
                }),
                None if path.is_dir() => self.read_folder(&path, seen)?,
                None => self.read_path(&path)?,
            }
        }
        Ok(())
    }
}

fn why_unopened(path: &Path) -> Option<&'static str> {
    let name = path.file_name()?.to_string_lossy();
    let extension = path.extension().unwrap_or_default();
    if path.is_dir() {
        name.starts_with('.').then_some("it is a hidden folder")
    } else if !path.is_file() {
        // Reading a pipe could wait forever.
        Some("it is not a regular file")
    } else if EXTENSIONS.iter().any(|e| extension.eq_ignore_ascii_case(e)) {
        None
    } else {
        Some("its name does not end in .yaml, .yml or .json")
    }
}
