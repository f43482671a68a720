//! Queues that send to a lasting target before they are deleted, and how that target forgets them.

use phalanx_state_machine::command::{CommandKind, ForgetSources, MoveMessages, QueueSettings, SettleAction};

use super::calls::{drain, message, queue, receive, send, settle};
use super::cluster::{Cluster, SHARDS};
use super::visitors::Visit;

/// An operator moves a message to the archive, and a consumer rejects another one.
pub fn visit(visit: &mut Visit<'_>) {
    let Visit { cluster, residents, number, .. } = visit;
    let settings = QueueSettings { dead_letter: "failed".into(), ..QueueSettings::default() };
    let uid = cluster.create(queue(format!("source-{number}"), settings));
    send(cluster, uid, vec![message(""); 2]);
    cluster.call(CommandKind::MoveMessages(MoveMessages {
        uid,
        target: residents.archive,
        sequences: vec![1],
    }));
    let (consumer, tokens) = receive(cluster, uid);
    cluster.call(CommandKind::Settle(settle(uid, consumer, SettleAction::Reject, &tokens)));
    cluster.transfer_all();
    assert_eq!([residents.archive, residents.failed].map(|target| drain(cluster, target)), [1, 1]);
    visit.delete_later(uid);
}

/// Removes the inboxes of the sources that the catalog no longer has, as the leaders of the targets do.
pub fn forget_deleted(cluster: &mut Cluster) {
    for shard in SHARDS {
        let mut commands = Vec::new();
        let mut after = 0;
        while let Some((uid, mut sources)) = cluster.groups[shard].machine.next_target(after) {
            after = uid;
            sources.retain(|source| cluster.catalog().is_dropped(*source));
            if !sources.is_empty() {
                commands.push(CommandKind::ForgetSources(ForgetSources { uid, sources }));
            }
        }
        cluster.groups[shard].apply(commands);
    }
}
