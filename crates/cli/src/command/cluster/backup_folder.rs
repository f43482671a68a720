//! A directory or S3 prefix that holds a series of backups, each named after its time and its cluster.
//!
//! After a disaster, an empty new cluster may back itself up before anyone has restored into it. Invariant:
//! its backups never displace those of another cluster, neither as "the newest" nor through `--keep`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use phalanx_bucket::Folder;
use serde::Serialize;
use time::OffsetDateTime;

use crate::args::CommonArgs;
use crate::files::path_error;
use crate::terminal::output::{Failure, Outcome, note, show, table, thousands};

/// The time in a name, with `0` for each digit. Names sort by it.
const TIME_SHAPE: &str = "00000000T000000Z";

/// A directory or S3 prefix that holds backups.
pub(super) struct BackupFolder {
    path: PathBuf,
    /// `None` for a directory.
    bucket: Option<Folder>,
}

#[derive(Serialize)]
struct StoredBackup {
    name: String,
    cluster: String,
    bytes: u64,
}

impl BackupFolder {
    /// `None` if the path is that of a single backup.
    pub(super) fn at(path: &Path) -> Result<Option<Self>, Failure> {
        let is_folder = path.to_string_lossy().ends_with('/') || (path.as_os_str() != "-" && path.is_dir());
        is_folder.then(|| Self::open(path)).transpose()
    }

    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        // This adds the `/` if it is missing.
        let path = path.join("");
        let name = path.to_string_lossy().into_owned();
        let bucket = phalanx_bucket::is_object(&name).then(|| Folder::new(&name)).transpose();
        Ok(Self { path, bucket: bucket.map_err(|error| Failure::new(format!("{name}: {error}")))? })
    }

    /// The path for a backup of this cluster that starts now.
    pub(super) fn next_file(&self, cluster: &str) -> PathBuf {
        let now = OffsetDateTime::now_utc();
        let date = format!("{:04}{:02}{:02}", now.year(), u8::from(now.month()), now.day());
        let time = format!("{:02}{:02}{:02}", now.hour(), now.minute(), now.second());
        self.path.join(format!("{date}T{time}Z-{cluster}.phx"))
    }

    /// The newest backup, if all are of one cluster.
    pub(super) async fn newest(&self) -> Result<PathBuf, Failure> {
        let backups = self.backups().await?;
        let by_cluster: BTreeMap<_, _> =
            backups.iter().map(|one| (&one.cluster, one.name.as_str())).collect();
        let mut names: Vec<_> = by_cluster.into_values().collect();
        names.sort_unstable();
        let folder = self.path.display();
        match names[..] {
            [] => Err(Failure::new(format!("{folder} has no backup that is named by time and cluster"))),
            [name] => Ok(self.path.join(name)),
            _ => Err(Failure::new(format!(
                "{folder} has backups of several clusters, so name one. The newest of each: {}",
                names.join(", ")
            ))),
        }
    }

    /// Deletes the oldest backups of a cluster until `keep` are left. `created` stays, even if a wrong clock
    /// makes it look old.
    pub(super) async fn prune(&self, cluster: &str, created: &Path, keep: u32) -> Outcome {
        let mut others = self.backups().await?;
        others.retain(|backup| backup.cluster == cluster && !created.ends_with(&backup.name));
        others.truncate((others.len() + 1).saturating_sub(keep as usize));
        for backup in others {
            let file = self.path.join(&backup.name);
            let deleted = match &self.bucket {
                Some(bucket) => bucket.delete(&backup.name).await,
                None => fs::remove_file(&file),
            };
            deleted.map_err(|error| path_error(&file, &error))?;
            note(&format!("{} is deleted", file.display()));
        }
        Ok(())
    }

    /// Runs `phalanx backup list`.
    pub(super) async fn print(&self, common: &CommonArgs) -> Outcome {
        let backups = self.backups().await?;
        let row = |backup: &StoredBackup| vec![backup.name.clone(), thousands(backup.bytes)];
        show(common.output, &backups, || table(&["name", "bytes"], backups.iter().map(row).collect()))
    }

    /// Lists the backups, oldest first.
    async fn backups(&self) -> Result<Vec<StoredBackup>, Failure> {
        let files = match &self.bucket {
            Some(bucket) => bucket.list().await,
            None => list_directory(&self.path),
        };
        let mut files = files.map_err(|error| path_error(&self.path, &error))?;
        files.sort_unstable();
        let backups = files.into_iter().filter_map(|(name, bytes)| {
            Some(StoredBackup { cluster: cluster_in(&name)?.to_owned(), name, bytes })
        });
        Ok(backups.collect())
    }
}

fn list_directory(path: &Path) -> io::Result<Vec<(String, u64)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        files.push((entry.file_name().to_string_lossy().into_owned(), entry.metadata()?.len()));
    }
    Ok(files)
}

/// The cluster id in a file name; `None` unless the name has the form of [`BackupFolder::next_file`].
fn cluster_in(name: &str) -> Option<&str> {
    let (time, cluster) = name.strip_suffix(".phx")?.split_once('-')?;
    (time.replace(|letter: char| letter.is_ascii_digit(), "0") == TIME_SHAPE).then_some(cluster)
}
