//! Small data sets that the tests write and then damage.

use crate::Dataset;
use std::path::PathBuf;

pub struct SampleSet(tempfile::TempDir);

impl SampleSet {
    /// Writes each text to the file with its name.
    pub fn of<'a>(files: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let set = Self(tempfile::tempdir().unwrap());
        for (name, text) in files {
            set.write(name, text);
        }
        set
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, content).unwrap();
        path
    }

    /// Replaces the first `from` in a file, which must have one.
    pub fn replacing(self, name: &str, from: &str, to: &str) -> Self {
        let text = std::fs::read_to_string(self.path(name)).unwrap();
        assert!(text.contains(from), "{name} has no `{from}`");
        self.write(name, text.replacen(from, to, 1));
        self
    }

    pub fn open(&self) -> Dataset {
        Dataset::open(self.0.path()).unwrap()
    }
}
