//! The workload `cold-copy`: the cluster goes back to a copy of all its disks, while its standby is ahead.
//!
//! The abandoned history is not recorded. So to the checkers, a message from it is one that nobody sent.

use std::ops::Range;

use phalanx_client::Client;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::standby::wait_until_current;
use crate::cluster::Cluster;
use crate::history::{Facts, Function, Kind, Recorder};
use crate::machine::directory;
use crate::workload::backups::Outcome;
use crate::workload::body::body_of;
use crate::workload::client::{AbandonedAttempts, LONGEST_DEADLINE, RecordedCalls, connect};
use crate::workload::queues::{COLD_COPY, lease};

/// Messages before the copy, and in each of the two histories after it. Either of those may be the longer.
const MESSAGES: Range<u64> = 1..60;
/// The copy of a node's disk, in that node's directory.
const COPY_DIR: &str = "cold-copy";

/// The standby must follow already, and no client may have begun.
pub(super) async fn go_back(cluster: &mut Cluster, recorder: &Recorder, seed: u64) -> Outcome {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut fresh_values = || (0..random.random_range(MESSAGES)).map(|_| recorder.fresh_value()).collect();
    new_client(cluster)?.admin().create_queue(COLD_COPY, lease(8)).await?;
    replicate(new_client(cluster)?, recorder, fresh_values()).await?;
    copy_disks(cluster).await?;
    replicate(new_client(cluster)?, &Recorder::default(), fresh_values()).await?;
    put_disks_back(cluster).await?;
    replicate(new_client(cluster)?, recorder, fresh_values()).await?;
    recorder.note(Function::WentBack, Kind::Ok, Facts::default());
    Ok(())
}

/// Each history has its own client, so that no attempt of one arrives in the other.
fn new_client(cluster: &Cluster) -> Outcome<Client> {
    Ok(connect(&cluster.addresses(), LONGEST_DEADLINE, false)?)
}

/// Sends these messages, and waits until the standby claims to have them.
async fn replicate(client: Client, recorder: &Recorder, values: Vec<u64>) -> Outcome {
    let calls = RecordedCalls {
        recorder: recorder.clone(),
        queue: COLD_COPY.to_owned(),
        holder: 0,
        abandoned: AbandonedAttempts::default(),
    };
    let mut is_any_confirmed = false;
    for value in values {
        let kind = calls.send(&client, body_of(value).into(), value, Facts::default(), None).await;
        is_any_confirmed |= kind == Kind::Ok;
    }
    if !is_any_confirmed {
        return Err("no send was confirmed".into());
    }
    wait_until_current(&client).await.map_err(|error| format!("the standby is not current: {error}").into())
}

async fn copy_disks(cluster: &mut Cluster) -> std::io::Result<()> {
    cluster.stop_all().await?;
    for node in cluster.nodes() {
        directory::copy(node.data_dir(), &node.dir().join(COPY_DIR))?;
    }
    cluster.start_all().await
}

async fn put_disks_back(cluster: &mut Cluster) -> std::io::Result<()> {
    cluster.stop_all().await?;
    for node in cluster.nodes() {
        let copy = node.dir().join(COPY_DIR);
        directory::empty(node.data_dir())?;
        directory::copy(&copy, node.data_dir())?;
        std::fs::remove_dir_all(copy)?;
    }
    cluster.start_all().await
}
