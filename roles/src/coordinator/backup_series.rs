//! Keeps a series of backups in a folder or in an S3 bucket.

use anyhow::Context as _;
use picket_coordinator::backup::{self, Backup};
use picket_core::time::Timestamp;
use std::path::{Path, PathBuf};

/// A copy of the newest backup, so that a restore needs no listing.
const LATEST: &str = "latest.backup";

/// Returns `BUCKET/KEY` if the place is `s3://BUCKET/KEY`.
fn bucket_path(place: &Path) -> Option<&str> {
    place.to_str()?.strip_prefix("s3://")
}

/// Reads and verifies a backup from a file or from `s3://BUCKET/KEY`.
///
/// # Errors
/// Returns an error if it cannot be read or is damaged.
pub async fn read(place: &Path) -> anyhow::Result<Backup> {
    Ok(match bucket_path(place) {
        Some(path) => Backup::from_bytes(place, &bucket::get(path).await?)?,
        None => backup::read(place)?,
    })
}

/// Adds a backup to the series, and returns where it is. A folder keeps the newest `keep`.
///
/// # Errors
/// Returns an error if the backup cannot be stored, or an old one cannot be deleted.
pub async fn add(
    series: &Path,
    taken_at: Timestamp,
    bytes: &[u8],
    keep: Option<u32>,
) -> anyhow::Result<PathBuf> {
    let time = taken_at.to_rfc3339().replace(['-', ':'], "");
    let newest = series.join(format!("picket-{time}.backup"));
    anyhow::ensure!(
        keep.is_none() || bucket_path(series).is_none(),
        "--keep works only for a folder: give the bucket a lifecycle rule instead"
    );
    for place in [&newest, &series.join(LATEST)] {
        match bucket_path(place) {
            Some(path) => bucket::put(path, bytes).await?,
            None => backup::save(place, bytes)?,
        }
    }
    if let Some(keep) = keep {
        let pruned = delete_oldest(series, &newest, keep as usize);
        pruned.with_context(|| format!("{}: cannot delete old backups", series.display()))?;
    }
    Ok(newest)
}

/// Never deletes `newest`, whatever the clock said, nor a file that a person has named.
fn delete_oldest(folder: &Path, newest: &Path, keep: usize) -> std::io::Result<()> {
    let mut older = Vec::new();
    for file in std::fs::read_dir(folder)? {
        let file = file?;
        let name = file.file_name().to_string_lossy().into_owned();
        let shape = name.replace(|c: char| c.is_ascii_digit(), "0");
        if shape == "picket-00000000T000000Z.backup" && file.path() != newest {
            older.push(file.path());
        }
    }
    older.sort();
    let mut surplus = older.iter().rev().skip(keep.saturating_sub(1));
    surplus.try_for_each(std::fs::remove_file)
}

#[cfg(feature = "aws")]
mod bucket {
    use picket_clouds::{CloudError, S3Client};

    fn client() -> Result<S3Client, CloudError> {
        S3Client::from_env(&|name| std::env::var(name).ok())
    }

    pub async fn get(path: &str) -> anyhow::Result<Vec<u8>> {
        Ok(client()?.get(path).await?)
    }

    pub async fn put(path: &str, bytes: &[u8]) -> anyhow::Result<()> {
        Ok(client()?.put(path, bytes).await?)
    }
}

#[cfg(not(feature = "aws"))]
mod bucket {
    pub async fn get(path: &str) -> anyhow::Result<Vec<u8>> {
        anyhow::bail!("s3://{path}: this program was built without the feature `aws`")
    }

    pub async fn put(path: &str, _: &[u8]) -> anyhow::Result<()> {
        get(path).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn folder_keeps_the_newest_and_files_of_others() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        std::fs::write(path.join("picket-before-upgrade.backup"), "").unwrap();
        for second in 1..=3_u8 {
            let at = Timestamp(i64::from(second) * 1000);
            add(path, at, &[second], Some(2)).await.unwrap();
        }
        let files = std::fs::read_dir(path).unwrap();
        let mut names: Vec<_> = files.map(|file| file.unwrap().file_name()).collect();
        names.sort();
        let expected = [
            LATEST,
            "picket-19700101T000002Z.backup",
            "picket-19700101T000003Z.backup",
            "picket-before-upgrade.backup",
        ];
        assert_eq!(names, expected);
        assert_eq!(std::fs::read(path.join(LATEST)).unwrap(), [3]);
    }
}
