//! The commands about a standby region: its part of `cluster status`, `promote` and `forget-standby`.

use std::time::Duration;

use phalanx_client::{Admin, FirstRegion, PromoteMode, PromotedGroup, Promotion, StandbyNode, Standbys};
use phalanx_formats::escape::escape_line;
use phalanx_proto::health::STANDBY_LAG_MS_MAX;
use serde_json::{Value, json};

use super::check::Finding;
use super::verdict::CheckLevel;
use super::{POLL_PAUSE, group_name, node_list, report_progress};
use crate::args::CommonArgs;
use crate::command::client_builder;
use crate::context::ClusterConnection;
use crate::terminal::messages::partitions::time_text;
use crate::terminal::messages::print::unix_ms;
use crate::terminal::output::{Failure, Outcome, duration, millis, show, table};

/// Builds a client without waiting for a serving node, which a standby region does not have.
fn admin(common: &CommonArgs) -> Result<Admin, Failure> {
    Ok(client_builder(&ClusterConnection::of(common)?)?.build()?.admin())
}

/// The server's status as a standby. Never returns if the server is not a standby.
async fn own_status(admin: &Admin) -> Standbys {
    match admin.standbys().await {
        Ok(standbys) if standbys.is_standby => standbys,
        _ => std::future::pending().await,
    }
}

/// Checks a standby region. Never returns unless all servers are standbys: otherwise the first region is
/// meant, and a standby must not be reported in its place while it is down.
pub(super) async fn check_own_region(common: &CommonArgs) -> Result<Finding, Failure> {
    let mut connection = ClusterConnection::of(common)?;
    let mut standbys = Standbys::default();
    for server in std::mem::take(&mut connection.servers) {
        connection.servers = vec![server];
        standbys = own_status(&client_builder(&connection)?.build()?.admin()).await;
    }
    Ok(check_region(&standbys))
}

fn check_region(standbys: &Standbys) -> Finding {
    let lags: Vec<_> = standbys.nodes.iter().filter_map(|node| node.lag).collect();
    let lag_ms = lags.iter().max().map_or(0, |lag| millis(*lag));
    let nodes = standbys.nodes.len();
    let whole = lags.len();
    let summary = format!("standby region: {whole} of {nodes} nodes, {} behind", duration(lag_ms));
    let metrics = vec![("nodes", nodes as u64), ("nodes_reached", whole as u64), ("lag_ms", lag_ms)];
    let mut finding = Finding::new(summary, metrics);
    for node in &standbys.nodes {
        let what = match node.lag {
            None => "does not answer, or has no whole copy".to_owned(),
            Some(lag) if millis(lag) > STANDBY_LAG_MS_MAX => format!("is {} behind", duration(millis(lag))),
            Some(_) => continue,
        };
        finding.add(CheckLevel::Warning, format!("standby {} {what}", node.node));
    }
    for problem in &standbys.problems {
        finding.add(CheckLevel::Warning, escape_line(problem).replace('|', "/"));
    }
    finding
}

/// Shows the status of a standby. Never returns if the server is not a standby.
pub(super) async fn show_own_status(wait: bool, common: &CommonArgs) -> Outcome {
    let admin = admin(common)?;
    let mut last_note = String::new();
    let standbys = loop {
        let standbys = own_status(&admin).await;
        let why = wait_reason(standbys.nodes.iter().map(|node| (node.node, node.lag)));
        let Some(why) = why.filter(|_| wait) else { break standbys };
        report_progress(&mut last_note, why);
        tokio::time::sleep(POLL_PAUSE).await;
    };
    let cluster = standbys.cluster_id.map(|id| id.to_string());
    let all =
        json!({ "standby_of": cluster, "standbys": nodes_json(&standbys), "problems": standbys.problems });
    show(common.output, &all, || own_text(&standbys))
}

fn own_text(standbys: &Standbys) -> String {
    let of =
        standbys.cluster_id.map_or("a cluster that it has not reached".into(), |id| format!("cluster {id}"));
    let mut lines = vec![format!("this node is a standby of {of}\n{}", nodes_text(standbys))];
    lines.extend(standbys.problems.iter().cloned());
    lines.join("\n")
}

/// What `--wait` waits for, given the id and the lag of each standby.
fn wait_reason(lags: impl IntoIterator<Item = (u64, Option<Duration>)>) -> Option<String> {
    let (node, _) = lags.into_iter().find(|(_, lag)| lag.is_none())?;
    Some(format!("standby {node} does not answer, or has no whole copy yet"))
}

pub(super) fn nodes_json(standbys: &Standbys) -> Vec<Value> {
    let node = |node: &StandbyNode| {
        let lag_ms = node.lag.map(|lag| lag.as_millis() as u64);
        json!({ "node": node.node, "peer_address": node.peer_address, "lag_ms": lag_ms })
    };
    standbys.nodes.iter().map(node).collect()
}

/// The table of standbys; empty if there are none.
pub(super) fn nodes_text(standbys: &Standbys) -> String {
    if standbys.nodes.is_empty() {
        return String::new();
    }
    let row = |node: &StandbyNode| {
        let lag = node.lag.map_or("UNKNOWN".to_owned(), |lag| format!("{:.1} s", lag.as_secs_f64()));
        vec![node.node.to_string(), node.peer_address.clone(), lag]
    };
    format!("\n{}", table(&["standby", "peers", "lag"], standbys.nodes.iter().map(row).collect()))
}

pub(super) async fn forget(admin: &Admin, address: &str, common: &CommonArgs) -> Outcome {
    if admin.standbys().await?.nodes.iter().all(|node| node.peer_address != address) {
        return Err(Failure::new(format!(
            "no standby has the address {address:?}: see `phalanx cluster status`"
        )));
    }
    admin.forget_standby(address).await?;
    show(common.output, &json!({ "forgotten": address }), || format!("the standby at {address} is forgotten"))
}

pub(super) fn first_region(stop_first_region: bool, rehearsal: bool) -> FirstRegion {
    match (stop_first_region, rehearsal) {
        (_, true) => FirstRegion::Keep,
        (true, false) => FirstRegion::Stop,
        (false, false) => FirstRegion::Lost,
    }
}

pub(super) async fn promote(dry_run: bool, force: bool, first: FirstRegion, common: &CommonArgs) -> Outcome {
    let mode = match (dry_run, force) {
        (true, _) => PromoteMode::DryRun,
        (false, true) => PromoteMode::Forced,
        (false, false) => PromoteMode::Checked,
    };
    let admin = admin(common)?;
    let mut last_note = String::new();
    loop {
        let promotion = admin.promote_with(mode, first).await?;
        match &promotion.waits_for {
            Some(why) if dry_run => return Err(Failure::new(format!("a promotion is under way: {why}"))),
            Some(why) => report_progress(&mut last_note, why.clone()),
            None => return show(common.output, &report_json(&promotion), || report_text(&promotion)),
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

fn report_json(promotion: &Promotion) -> Value {
    let group = |group: &PromotedGroup| {
        json!({
            "group": group.group,
            "complete_until_ms": group.complete_until.map(unix_ms),
            "dropped_queues": group.dropped_queues,
            "dropped_count": group.dropped_count,
            "emptied_queues": group.emptied_queues,
            "emptied_count": group.emptied_count,
        })
    };
    json!({
        "cluster_id": promotion.cluster_id.map(|id| id.to_string()),
        "former_cluster_id": promotion.former_cluster_id.map(|id| id.to_string()),
        "groups": promotion.groups.iter().map(group).collect::<Vec<_>>(),
        "absent_nodes": promotion.absent_nodes,
        "objections": promotion.objections,
        "is_rehearsal": promotion.is_rehearsal,
    })
}

fn report_text(promotion: &Promotion) -> String {
    let names = |count: u64, names: &[String]| match count {
        0 => String::new(),
        _ => format!("{count}: {}", names.join(", ")),
    };
    let row = |group: &PromotedGroup| {
        let missing = group.complete_until.map_or("EVERYTHING".to_owned(), |time| {
            format!("what happened after {}", time_text(unix_ms(time)))
        });
        vec![
            group_name(group.group),
            missing,
            names(group.dropped_count, &group.dropped_queues),
            names(group.emptied_count, &group.emptied_queues),
        ]
    };
    let head = ["group", "may lack", "new queues that are gone", "moving queues that are empty"];
    let mut lines = vec![table(&head, promotion.groups.iter().map(row).collect())];
    if !promotion.absent_nodes.is_empty() {
        let nodes = node_list(&promotion.absent_nodes);
        lines.push(format!("these nodes take no part, and need an empty data directory afterwards: {nodes}"));
    }
    let label = if promotion.cluster_id.is_some() { "warning" } else { "needs --force" };
    let mut objections = promotion.objections.iter();
    lines.extend(objections.by_ref().take(promotion.needs_consent.into()).cloned());
    lines.extend(objections.map(|why| format!("{label}: {why}")));
    lines.push(match promotion.cluster_id {
        Some(id) if promotion.is_rehearsal => {
            format!("this region is cluster {id} now, as a rehearsal: the first region is not stopped")
        }
        Some(id) => format!("this region is cluster {id} now: keep clients away from the first region"),
        None => "nothing was changed".to_owned(),
    });
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_waits_for_a_standby_without_a_copy() {
        assert!(wait_reason([(1, Some(Duration::ZERO)), (2, None)]).unwrap().starts_with("standby 2 "));
        assert_eq!(wait_reason([(1, Some(Duration::ZERO))]), None);
    }

    #[test]
    fn a_line_break_parts_the_table_from_the_problems() {
        let mut standbys = Standbys::default();
        let without = own_text(&standbys);
        standbys.problems.push("the disk is full".to_owned());
        assert_eq!(own_text(&standbys), format!("{without}\nthe disk is full"));
    }
}
