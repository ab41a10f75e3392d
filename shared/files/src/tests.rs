use super::*;

struct TempTokenFile {
    _folder: tempfile::TempDir,
    path: PathBuf,
}

impl TempTokenFile {
    fn new(content: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let fixture = Self {
            path: folder.path().join("token"),
            _folder: folder,
        };
        fixture.write(content, 3600);
        fixture
    }

    /// Writes the file with a modification time `age_s` seconds ago.
    fn write(&self, content: &str, age_s: u64) {
        self.write_at(content, SystemTime::now() - Duration::from_secs(age_s));
    }

    fn write_at(&self, content: &str, modified: SystemTime) {
        std::fs::write(&self.path, content).unwrap();
        let file = File::options().write(true).open(&self.path).unwrap();
        file.set_modified(modified).unwrap();
    }
}

fn token_after_refresh(file: &TokenFile, after_s: u64) -> Arc<str> {
    let mut cached = file.lock_cache();
    file.refresh(
        &mut cached,
        SystemTime::now() + Duration::from_secs(after_s),
        false,
    );
    cached.token.clone()
}

#[test]
fn rereads_only_changed_file() {
    let fixture = TempTokenFile::new("first\n");
    let file = TokenFile::open(&fixture.path).unwrap();
    assert_eq!(&*file.current(), "first");
    fixture.write("second", 1800);
    assert_eq!(&*token_after_refresh(&file, 0), "second");
    // Change the content without changing the version. The new token must only appear if the file
    // is read again.
    let version = FileVersion::from_metadata(&std::fs::metadata(&fixture.path).unwrap()).unwrap();
    fixture.write_at("thirds", version.modified);
    assert_eq!(&*token_after_refresh(&file, 0), "second");
    assert_eq!(
        file.replacement_for_refused_token("second").as_deref(),
        Some("thirds"),
        "a refused token must cause the file to be read again"
    );
}

#[test]
fn reads_replaced_file_immediately() {
    let fixture = TempTokenFile::new("first");
    let file = TokenFile::open(&fixture.path).unwrap();
    let other = TempTokenFile::new("other");
    std::fs::rename(&other.path, &fixture.path).unwrap();
    assert_eq!(&*file.current(), "other");
}

#[test]
fn ignores_partly_written_token() {
    let fixture = TempTokenFile::new("complete-token");
    let file = TokenFile::open(&fixture.path).unwrap();
    fixture.write("", 0);
    assert_eq!(&*file.current(), "complete-token");
    fixture.write("new-to", 0);
    assert_eq!(&*token_after_refresh(&file, 0), "complete-token");
    assert_eq!(file.replacement_for_refused_token("complete-token"), None);
    fixture.write("new-token", 0);
    assert_eq!(
        &*token_after_refresh(&file, 2),
        "new-token",
        "a file that has not changed for two seconds must be read"
    );
}

#[test]
fn keeps_last_token_if_file_is_invalid() {
    let fixture = TempTokenFile::new("first");
    let file = TokenFile::open(&fixture.path).unwrap();
    for bad in ["", " \n", "two words", "caf\u{e9}", &"a".repeat(70_000)] {
        fixture.write(bad, 60);
        assert_eq!(&*token_after_refresh(&file, 0), "first");
        assert!(
            TokenFile::open(&fixture.path).is_err(),
            "opening an invalid file must fail"
        );
    }
    std::fs::remove_file(&fixture.path).unwrap();
    assert_eq!(&*token_after_refresh(&file, 0), "first");
    assert_eq!(file.replacement_for_refused_token("first"), None);
    let missing = TokenFile::open(&fixture.path).unwrap_err().to_string();
    assert!(missing.contains("token: cannot be read"), "{missing}");
}

#[test]
fn replaces_refused_token_only_with_different_one() {
    let fixture = TempTokenFile::new("expired");
    let file = TokenFile::open(&fixture.path).unwrap();
    assert_eq!(file.replacement_for_refused_token("expired"), None);
    fixture.write("fresh", 60);
    assert_eq!(
        file.replacement_for_refused_token("expired").as_deref(),
        Some("fresh")
    );
    assert_eq!(
        file.replacement_for_refused_token("expired").as_deref(),
        Some("fresh"),
        "a second caller with the same refused token must also get the new one"
    );
    assert!(!format!("{file:?}").contains("fresh"));
}

#[test]
fn accepts_byte_order_mark_and_utf16() {
    let token = "0123456789abcdef";
    let wide: Vec<u8> = "\u{feff}"
        .encode_utf16()
        .chain(token.encode_utf16())
        .flat_map(u16::to_le_bytes)
        .collect();
    for saved in [format!("\u{feff}{token}\r\n").into_bytes(), wide] {
        let fixture = TempTokenFile::new("");
        std::fs::write(&fixture.path, saved).unwrap();
        assert_eq!(&*TokenFile::open(&fixture.path).unwrap().current(), token);
    }
}
