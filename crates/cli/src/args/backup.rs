//! Arguments of `phalanx backup ...`.

use std::path::PathBuf;

use clap::Subcommand;

/// Commands of `phalanx backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Back up the whole cluster to a file: messages, settings, subscription positions, deduplication ids,
    /// policies and access rules.
    ///
    /// The cluster stays available. The backup is a consistent snapshot of one point in time. The file is
    /// readable only by its owner.
    Create {
        /// File to write; it appears only once it is complete. Use s3://BUCKET/KEY for an object in S3, or -
        /// for standard output. If you give a folder, such as s3://BUCKET/PREFIX/, the file is named after
        /// the time and the cluster.
        file: PathBuf,
        /// Keep only this many backups of this cluster in the folder: the oldest are deleted once the new one
        /// is complete.
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        keep: Option<u32>,
        /// Exclude users (with their password hashes), roles, rules and quotas.
        #[arg(long)]
        without_access: bool,
    },
    /// List the backups that `create` has written to a folder, oldest first. Works without a cluster.
    #[command(visible_alias = "ls")]
    List {
        /// A directory, or s3://BUCKET/PREFIX/.
        folder: PathBuf,
    },
    /// Read a whole backup, and check that it can be restored. Works without a cluster.
    Verify {
        /// File to read; s3://BUCKET/KEY for an object in S3; - for standard input; or a folder, to use its
        /// newest backup.
        file: PathBuf,
    },
    /// Restore a backup into a cluster that has no queues. The cluster may have a different number of nodes
    /// and shards.
    Restore {
        /// File to read; s3://BUCKET/KEY for an object in S3; - for standard input; or a folder, to use its
        /// newest backup.
        file: PathBuf,
        /// Do not restore users, roles, rules and quotas, so that the passwords and keys in the backup grant
        /// no access.
        #[arg(long)]
        without_access: bool,
    },
}
