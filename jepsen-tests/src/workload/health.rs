//! Asks `phalanx check` again and again, while clients find out which shards really serve.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::Duration;

use phalanx_client::Client;
use tokio::process::Command;

use super::client::LONGEST_DEADLINE;
use super::queues::lease;
use super::{Actor, Clients, consume_all};
use crate::check::health::PROBE_CLASS;
use crate::history::{Facts, Function, Kind};
use crate::run::SHARDS;

/// Most queues that are created until each shard has one.
const QUEUES_MAX: usize = 16;
/// Pause between two sends of each client.
const SEND_PAUSE: Duration = Duration::from_millis(300);
/// Pause between two checks.
const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// The `--timeout` of a check, s. The default would leave few checks in a fault.
const CHECK_TIMEOUT_S: &str = "5";
/// A check that takes longer has no verdict.
const CHECK_DEADLINE: Duration = Duration::from_secs(30);

/// Starts the clients and the checks.
pub(super) async fn start(clients: &mut Clients, client: &Client) -> Result<(), String> {
    let nodes = clients.shared.addresses.len() as u64;
    for queue in &create_on_each_shard(client, "probe", 8).await? {
        clients.declare(queue, PROBE_CLASS);
        // A queue counts as not served only if no way leads to it: not through any one node, and not for a
        // patient client that knows them all.
        for node in 0..nodes {
            clients.add_at(queue, node, true, probe)?;
        }
        clients.add_at(queue, LONGEST_DEADLINE, false, probe)?;
        clients.add(queue, consume_all)?;
    }
    clients.add("", check_repeatedly)
}

/// Creates queues until each shard has one, and returns one of each shard.
pub(super) async fn create_on_each_shard(
    client: &Client,
    prefix: &str,
    lease_s: u64,
) -> Result<Vec<String>, String> {
    let mut by_shard = BTreeMap::new();
    for number in 1..=QUEUES_MAX {
        let queue = format!("{prefix}-{number}");
        let made = client.admin().create_queue(&queue, lease(lease_s)).await;
        let shard = made.map_err(|error| format!("queue {queue}: {error}"))?.shard;
        by_shard.entry(shard).or_insert(queue);
        if by_shard.len() as u64 == SHARDS {
            return Ok(by_shard.into_values().collect());
        }
    }
    Err(format!("a shard has none of {QUEUES_MAX} queues"))
}

/// Sends a few messages a second.
pub(super) async fn probe(mut actor: Actor) {
    while !actor.must_stop() {
        let value = actor.shared.recorder.fresh_value();
        actor.calls.send(&actor.client, value.to_string().into(), value, Facts::default(), None).await;
        actor.rest(SEND_PAUSE).await;
    }
}

async fn check_repeatedly(mut actor: Actor) {
    let mut addresses = actor.shared.addresses.clone();
    while !actor.must_stop() {
        // The verdict must not depend on which node is asked first.
        addresses.rotate_left(1);
        let asked_ns = Some(actor.shared.recorder.now_ns());
        let facts = check(&actor, &addresses).await;
        actor.shared.recorder.note(Function::Health, Kind::Info, Facts { asked_ns, ..facts });
        actor.rest(CHECK_PAUSE).await;
    }
}

/// The exit status and the line of one check, or why there are none.
async fn check(actor: &Actor, addresses: &[String]) -> Facts {
    let servers: Vec<&str> = addresses.iter().map(|address| address.trim_start_matches("http://")).collect();
    let mut command = Command::new(&actor.shared.cli);
    command.args(["check", "--servers", &servers.join(","), "--timeout", CHECK_TIMEOUT_S]);
    // The contexts and logins of whoever runs the test are for other clusters.
    command.env_clear().stdin(Stdio::null()).process_group(0).kill_on_drop(true);
    match tokio::time::timeout(CHECK_DEADLINE, command.output()).await {
        Ok(Ok(output)) => Facts {
            status: output.status.code().and_then(|code| u64::try_from(code).ok()),
            note: Some(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned()),
            ..Facts::default()
        },
        Ok(Err(error)) => Facts { note: Some(error.to_string()), ..Facts::default() },
        Err(_) => Facts { note: Some(format!("no answer in {CHECK_DEADLINE:?}")), ..Facts::default() },
    }
}
