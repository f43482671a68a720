//! Arguments of `phalanx backup ...`.

use std::path::PathBuf;

use clap::Subcommand;

/// Commands of `phalanx backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Save the whole cluster to a file: messages, settings, positions of subscriptions, deduplication ids,
    /// policies and access rules.
    ///
    /// The cluster keeps serving. The backup has all of it as it was at one moment. Only its owner can read
    /// the file.
    Create {
        /// File to write, which appears once it is complete; s3://BUCKET/KEY for an object in S3; - for
        /// standard output. In a folder, such as s3://BUCKET/PREFIX/, it is named by time and cluster.
        file: PathBuf,
        /// Then delete this cluster's oldest backups in the folder, until this many are left.
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        keep: Option<u32>,
        /// Leave out users with the hashes of their passwords, roles, rules and quotas.
        #[arg(long)]
        without_access: bool,
    },
    /// List the backups that `create` has named in a folder, the oldest first. Needs no cluster.
    #[command(visible_alias = "ls")]
    List {
        /// A directory, or s3://BUCKET/PREFIX/.
        folder: PathBuf,
    },
    /// Read a backup to its end, and check that it can be restored. Needs no cluster.
    Verify {
        /// File to read; s3://BUCKET/KEY for an object in S3; - for standard input; a folder for its newest.
        file: PathBuf,
    },
    /// Restore a backup into a cluster without queues. The numbers of nodes and shards may differ.
    Restore {
        /// File to read; s3://BUCKET/KEY for an object in S3; - for standard input; a folder for its newest.
        file: PathBuf,
        /// Leave out the backup's users, roles, rules and quotas, so that its passwords and keys open
        /// nothing.
        #[arg(long)]
        without_access: bool,
    },
}
