//! Looks at all replicas of a cluster.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use phalanx_client::{Client, GroupStatus};

/// Pause between two looks at the replicas.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Deadline of one node's answer.
const ANSWER_DEADLINE: Duration = Duration::from_secs(2);

/// The replicas of all nodes that answer: the node, and its status of each group.
pub async fn replicas(client: &Client, addresses: &[String]) -> Vec<(u64, GroupStatus)> {
    let admin = client.admin();
    let asked = addresses.iter().map(|address| {
        let admin = &admin;
        async move { tokio::time::timeout(ANSWER_DEADLINE, admin.status_at(address)).await.ok()?.ok() }
    });
    let answers = futures::future::join_all(asked).await;
    let rows = answers.into_iter().flatten();
    rows.flat_map(|status| status.groups.into_iter().map(move |group| (status.node, group))).collect()
}

fn by_group(replicas: &[(u64, GroupStatus)]) -> BTreeMap<u64, Vec<&GroupStatus>> {
    let mut groups: BTreeMap<u64, Vec<&GroupStatus>> = BTreeMap::new();
    for (_, group) in replicas {
        groups.entry(group.group).or_default().push(group);
    }
    groups
}

/// Whether every group has at least this many voters, and all its replicas run and are healthy.
pub fn is_healthy(replicas: &[(u64, GroupStatus)], copies: usize) -> bool {
    let groups = by_group(replicas);
    !groups.is_empty()
        && groups.values().all(|group| {
            let votes = group[0].voter_nodes.len();
            // Where there are more nodes than copies, some have a copy of the catalog without a vote.
            let all_vote = votes == group.len() || (group[0].group == 0 && votes < group.len());
            let is_sound = |replica: &&GroupStatus| {
                replica.state == "healthy" && replica.voter_nodes == group[0].voter_nodes
            };
            votes >= copies && all_vote && group.iter().all(is_sound)
        })
}

/// Whether all replicas are healthy, and those of each group have applied the same entries.
pub fn is_level(replicas: &[(u64, GroupStatus)], copies: usize) -> bool {
    let same = |group: &Vec<&GroupStatus>| {
        group.windows(2).all(|pair| pair[0].applied_index == pair[1].applied_index)
    };
    is_healthy(replicas, copies) && by_group(replicas).values().all(same)
}

/// Whether all replicas are healthy, and each has applied what any of its group had applied `earlier`. Under
/// load they are never level.
pub fn keeps_up(earlier: &[(u64, GroupStatus)], later: &[(u64, GroupStatus)], copies: usize) -> bool {
    let is_not_behind = |replica: &GroupStatus| {
        let mut same_group = earlier.iter().filter(|(_, other)| other.group == replica.group);
        same_group.all(|(_, other)| other.applied_index <= replica.applied_index)
    };
    is_healthy(earlier, copies)
        && is_healthy(later, copies)
        && later.iter().all(|(_, replica)| is_not_behind(replica))
}

/// The states of all replicas in one line.
pub fn describe(replicas: &[(u64, GroupStatus)]) -> String {
    let rows = replicas.iter().map(|(node, group)| {
        let voters = group.voter_nodes.len();
        format!(
            "node {node} group {}: {} at {} of {voters} voters",
            group.group, group.state, group.applied_index
        )
    });
    rows.collect::<Vec<_>>().join("; ")
}

/// Waits until all replicas are healthy. Returns whether they are.
pub async fn wait_healthy(client: &Client, addresses: &[String], copies: usize, deadline: Duration) -> bool {
    let begin = Instant::now();
    while begin.elapsed() < deadline {
        if is_healthy(&replicas(client, addresses).await, copies) {
            return true;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    false
}

/// Waits until all replicas are level. Returns their last states, and whether they are level.
pub async fn wait_level(
    client: &Client,
    addresses: &[String],
    copies: usize,
    deadline: Duration,
) -> (Vec<(u64, GroupStatus)>, bool) {
    let begin = Instant::now();
    loop {
        let found = replicas(client, addresses).await;
        let level = is_level(&found, copies);
        if level || begin.elapsed() >= deadline {
            return (found, level);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
