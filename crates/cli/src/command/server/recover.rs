//! `phalanx cluster recover`: makes a backup from the data directories of stopped nodes.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use phalanx_server::backup::from_disks::{Recovery, RecoveryReport};
use serde::Serialize;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::args::{CommonArgs, RecoverArgs};
use crate::command::cluster::backup::{Created, to_file};
use crate::terminal::output::{Failure, Outcome, note, show, thousands};

/// Chunks of the backup that may wait to be written.
const CHUNKS_AHEAD: usize = 4;

#[derive(Serialize)]
struct RecoveredJson {
    #[serde(flatten)]
    created: Created,
    cluster: String,
    shards: Vec<ShardJson>,
    lost: Vec<LostJson>,
    doubtful: Vec<u64>,
    unknown: Vec<String>,
    salvaged: Vec<u64>,
    damaged_logs: Vec<DamagedLogJson>,
    damaged_ahead: Vec<ShardJson>,
}

/// The entries of a group that are not in the backup, because they are only in a damaged log.
#[derive(Serialize)]
struct DamagedLogJson {
    group: u64,
    first_missing: u64,
    /// `None` if it is unknown whether there were any.
    last_missing: Option<u64>,
    why: String,
}

impl DamagedLogJson {
    fn describe(&self) -> String {
        let Self { group, first_missing, last_missing, why } = self;
        let name = if *group == 0 { "the catalog".to_owned() } else { format!("shard {group}") };
        let missing = match last_missing {
            Some(last) => format!("its entries {first_missing} to {last} are missing"),
            None => format!("any entries from {first_missing} on are missing"),
        };
        format!("the log of {name} is damaged ({why}): {missing}, and the backup has the state before them")
    }
}

fn note_damaged_logs(logs: &[DamagedLogJson]) {
    for log in logs {
        note(&log.describe());
    }
    if !logs.is_empty() {
        note("older messages are missing too if they were moved or dead-lettered there in those entries");
    }
}

#[derive(Serialize)]
struct ShardJson {
    shard: u64,
    node: u64,
}

fn shards_json(shards: BTreeMap<u64, u64>) -> Vec<ShardJson> {
    shards.into_iter().map(|(shard, node)| ShardJson { shard, node }).collect()
}

#[derive(Serialize)]
struct LostJson {
    shard: u64,
    why: String,
    queues: Vec<String>,
}

/// Says which shards are lost or damaged.
fn note_shards(report: &RecoveryReport) {
    for (shard, (why, queues)) in &report.lost {
        let queues = if queues.is_empty() { "no queues".to_owned() } else { queues.join(", ") };
        note(&format!("shard {shard} is lost ({why}); it had {queues}"));
    }
    for shard in &report.salvaged {
        note(&format!(
            "shard {shard} has lost some bodies: after the restore, `phalanx cluster scrub` names them"
        ));
    }
    for (shard, node) in &report.damaged_ahead {
        note(&format!(
            "node {node} may have later messages of shard {shard}, but its copy is damaged, and is not in \
             this backup: to save what is readable, run the command again with only that node's disk"
        ));
    }
}

/// Runs `phalanx cluster recover`. clap has checked that `--force` and `--i-accept-data-loss` were given.
pub async fn run(args: RecoverArgs, common: &CommonArgs) -> Outcome {
    crate::files::restrict_umask();
    let recovery = Recovery::open(&args.dirs).await.map_err(|error| Failure::new(error.to_string()))?;
    let RecoveryReport {
        cluster,
        shards,
        lost,
        incomplete: doubtful,
        unknown_queues: unknown,
        salvaged,
        damaged_logs,
        damaged_ahead,
    } = recovery.report().clone();
    note_shards(recovery.report());
    let damaged_logs = damaged_logs.into_iter().map(|(group, missing)| DamagedLogJson {
        group,
        first_missing: missing.first,
        last_missing: missing.last,
        why: missing.why,
    });
    let damaged_logs: Vec<_> = damaged_logs.collect();
    note_damaged_logs(&damaged_logs);
    if !doubtful.is_empty() {
        note(
            "fewer than a majority of the replicas were found intact: the latest messages may be missing from the backup",
        );
    }
    if !unknown.is_empty() {
        let queues = unknown.join(", ");
        note(&format!(
            "the newest catalog found does not know these queues, so they are not in the backup: {queues}"
        ));
    }
    let (out, chunks) = mpsc::channel(CHUNKS_AHEAD);
    let write = async {
        if let Err(error) = recovery.write(&out).await {
            // If the receiver is gone, writing the file has failed, and that error is reported.
            let _ = out.send(Err(error)).await;
        }
        drop(out);
    };
    let chunks = ReceiverStream::new(chunks)
        .map(|chunk| chunk.map(|chunk| chunk.data).map_err(|error| Failure::new(error.message().to_owned())));
    let ((), created) = tokio::join!(write, to_file(chunks, &args.file));
    let json = RecoveredJson {
        created: created?,
        cluster: cluster.to_string(),
        shards: shards_json(shards),
        lost: lost.into_iter().map(|(shard, (why, queues))| LostJson { shard, why, queues }).collect(),
        doubtful,
        unknown,
        salvaged,
        damaged_logs,
        damaged_ahead: shards_json(damaged_ahead),
    };
    show(common.output, &json, || {
        let Created { file, bytes, .. } = &json.created;
        format!(
            "{file}: {} bytes, {} shards. To restore it, start a new cluster with empty disks, then run: phalanx backup restore {file}",
            thousands(*bytes),
            json.shards.len()
        )
    })
}
