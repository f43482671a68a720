//! Makes backups while the faults strike. In the end it restores the last ones, each into a cluster of
//! another size, and notes which messages they have.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::time::Duration;

use futures::TryStreamExt as _;
use phalanx_client::{Client, Peek};
use phalanx_local_cluster::{ClusterOptions, LocalCluster};

use super::Actor;
use super::body::value_in;
use crate::check::backups::judged_queues;
use crate::history::{Facts, Function, Index, Kind, Recorder};
use crate::run::SHARDS;

/// Pause between two backups.
const PAUSE: Duration = Duration::from_secs(3);
/// A backup, a restore or a promotion that takes longer has failed.
pub(crate) const DEADLINE: Duration = Duration::from_secs(120);
/// Most backups that are restored. They wait in memory.
const KEPT_MAX: usize = 6;
const CHUNK_BYTES: usize = 512 * 1024;
const POLL_PAUSE: Duration = Duration::from_millis(20);
const UNROUTED_PREFIX: &str = "~gateway.amqp.dead-letters";

pub(crate) type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

pub(super) async fn run(mut actor: Actor) {
    let recorder = actor.shared.recorder.clone();
    let mut kept = VecDeque::new();
    actor.rest(PAUSE).await;
    while !actor.must_stop() {
        let number = recorder.fresh_value();
        let open = recorder.begin(Function::Backup, Some(number), Facts::default());
        match within_deadline(make(&actor.client)).await {
            Ok(backup) => {
                recorder.end(open, Kind::Ok, None, Facts::default());
                if kept.len() == KEPT_MAX {
                    kept.pop_front();
                }
                kept.push_back((number, backup));
            }
            Err(error) => recorder.end_error(open, false, error),
        }
        actor.rest(PAUSE).await;
    }
    let declared = Index::new(&recorder.events()).unwrap_or_default();
    for (number, backup) in kept {
        let outcome = within_deadline(restore(&actor, &declared, number, backup)).await;
        let kind = if outcome.is_ok() { Kind::Ok } else { Kind::Fail };
        let error = outcome.err().map(|error| error.to_string());
        recorder.note(Function::Restore, kind, Facts { backup: Some(number), error, ..Facts::default() });
    }
}

pub(crate) async fn within_deadline<T>(work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    tokio::time::timeout(DEADLINE, Box::pin(work)).await?
}

async fn make(client: &Client) -> Outcome<Vec<u8>> {
    let chunks: Vec<_> = client.admin().create_backup().await?.try_collect().await?;
    Ok(chunks.concat())
}

async fn restore(actor: &Actor, declared: &Index, number: u64, backup: Vec<u8>) -> Outcome {
    let dir = actor.shared.dir.join(format!("restored-{number}"));
    let mut options = ClusterOptions::new(&actor.shared.cli, &dir);
    options.nodes = 1;
    options.shards = SHARDS + 1;
    options.config = "[gateway.amqp]\nlisten = \"127.0.0.1:0\"\n".to_owned();
    let mut cluster = LocalCluster::start(&options).await?;
    let client = Client::connect(cluster.addresses()).await?;
    let chunks: Vec<_> = backup.chunks(CHUNK_BYTES).map(|chunk| Ok(chunk.to_vec().into())).collect();
    client.admin().restore_backup(futures::stream::iter(chunks)).await?;
    note_messages(&client, &actor.shared.recorder, declared, Some(number)).await?;
    cluster.stop().await?;
    Ok(std::fs::remove_dir_all(dir)?)
}

/// Notes the messages of a restored backup or, without the number of one, of the promoted standby.
pub(crate) async fn note_messages(
    client: &Client,
    recorder: &Recorder,
    declared: &Index,
    backup: Option<u64>,
) -> Outcome {
    for queues in judged_queues(declared) {
        for queue in queues {
            wait_for_routed_dead_letters(client).await?;
            if declared.queues.get(queue).is_some_and(|class| class == "forwarding") {
                // A copy must go on forwarding, so only what reaches the target counts.
                wait_until_forwarded(client, queue).await?;
                continue;
            }
            for message in values_in(client, queue).await?.into_values() {
                let queue = Some(queue.to_owned());
                let facts = Facts { backup, message, queue, ..Facts::default() };
                recorder.note(Function::Restored, Kind::Info, facts);
            }
            // What has left it unseen must be in its dead-letter queue before that is read.
            while client.admin().queue_info(queue).await?.leaving > 0 {
                tokio::time::sleep(POLL_PAUSE).await;
            }
        }
    }
    Ok(())
}

async fn wait_until_forwarded(client: &Client, queue: &str) -> Outcome {
    while client.admin().queue_info(queue).await.map(|info| info.ready + info.leaving)? > 0 {
        tokio::time::sleep(POLL_PAUSE).await;
    }
    Ok(())
}

/// RabbitMQ's dead letters wait in a queue of the gateway, until that has routed them.
async fn wait_for_routed_dead_letters(client: &Client) -> Outcome {
    let queues = client.admin().list_queues().await?;
    for queue in queues.iter().filter(|queue| queue.name.starts_with(UNROUTED_PREFIX)) {
        while client.admin().queue_info(&queue.name).await.map(|info| info.ready + info.leased)? > 0 {
            tokio::time::sleep(POLL_PAUSE).await;
        }
    }
    Ok(())
}

/// The number of each message of a queue, by its sequence.
async fn values_in(client: &Client, queue: &str) -> Outcome<BTreeMap<u64, Option<u64>>> {
    let mut values = BTreeMap::new();
    for parked in [false, true] {
        let mut next = Some(0);
        while let Some(from_sequence) = next {
            let page = client.admin().peek(queue, Peek { from_sequence, parked, ..Peek::default() }).await?;
            values.extend(page.messages.iter().map(|one| (one.sequence, value_in(&one.message.body))));
            next = page.next_sequence;
        }
    }
    Ok(values)
}
