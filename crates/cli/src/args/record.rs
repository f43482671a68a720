//! Arguments of `phalanx record ...`. The record key has the clap id `record_key`, because the global option
//! `--key` already has the id `key`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// Which records a command is about.
#[derive(Debug, Args)]
pub struct RecordSelectionArgs {
    /// Kind of the records. Default: all kinds.
    pub kind: Option<String>,
    /// Select only records whose keys have this prefix.
    #[arg(long, value_name = "TEXT", requires = "kind")]
    pub prefix: Option<String>,
}

/// Arguments of `record put`.
#[derive(Debug, Args)]
pub struct RecordPutArgs {
    /// Kind of the record: a name that the programs which share it agree on.
    pub kind: String,
    /// Key of the record.
    #[arg(id = "record_key", value_name = "KEY")]
    pub key: String,
    /// The value, at most 64 KiB. Default: the content of --file or of standard input.
    pub value: Option<String>,
    /// Read the value from a file.
    #[arg(long, short = 'f', value_name = "FILE", conflicts_with = "value")]
    pub file: Option<PathBuf>,
    /// Write only if the record has this version (compare-and-set); 0 writes only if the record does not
    /// exist.
    #[arg(long, value_name = "VERSION")]
    pub if_version: Option<u64>,
}

/// Arguments of `record watch`.
#[derive(Debug, Args)]
pub struct RecordWatchArgs {
    #[command(flatten)]
    pub selection: RecordSelectionArgs,
    /// Print only changes after this version. Default: print all existing records first.
    #[arg(long, value_name = "VERSION", default_value_t = 0, hide_default_value = true)]
    pub after: u64,
    /// Stop after this many changes.
    #[arg(long, short = 'n', value_name = "COUNT")]
    pub count: Option<u64>,
}

/// Commands of `phalanx record`.
#[derive(Debug, Subcommand)]
pub enum RecordCommand {
    /// Print the value of a record.
    Get {
        /// Kind of the record.
        kind: String,
        /// Key of the record.
        #[arg(id = "record_key", value_name = "KEY")]
        key: String,
    },
    /// Create or replace a record.
    Put(RecordPutArgs),
    /// Delete a record.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// Kind of the record.
        kind: String,
        /// Key of the record.
        #[arg(id = "record_key", value_name = "KEY")]
        key: String,
        /// Delete only if the record has this version.
        #[arg(long, value_name = "VERSION")]
        if_version: Option<u64>,
        /// Delete the record even if it belongs to a gateway.
        #[arg(long)]
        force: bool,
    },
    /// List records with their versions and sizes.
    #[command(visible_alias = "ls")]
    List(RecordSelectionArgs),
    /// Print the records, and then each change as it happens, until Ctrl-C.
    Watch(RecordWatchArgs),
}
