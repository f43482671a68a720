//! Purges a queue or a subscription, deletes it, or moves it to another shard.

use maud::{Html, html};
use phalanx_client::{AccessAction, QueueInfo};

use super::removal::{Removal, RemovalTarget};
use super::{Confirmation, Done, check_name_field, name_field, seen_field};
use crate::html::text::{counted, messages, size, thousands};
use crate::html::widgets::name;
use crate::queue_facts::message_count;
use crate::web::error::PageResult;
use crate::web::permissions::Permissions;
use crate::web::request::PageRequest;

pub async fn ask_purge(request: &PageRequest) -> PageResult<Confirmation> {
    let queue = request.name();
    let target = RemovalTarget::read(request, queue, Removal::Purge).await?;
    let missing = target.missing_right(request).await;
    let command = target.command(request);
    let info = target.info;
    let what = html! {
        p { "All messages of " (name(queue)) " are removed for good. The queue and its settings stay." }
    };
    Ok(Confirmation {
        section: "queues",
        title: format!("Purge {queue}"),
        content: html! { (what) (losses(request, &info)) },
        command,
        button: format!("Purge {}", messages(message_count(&info))),
        is_destructive: true,
        missing,
        back: request.link_to("queue", queue),
    })
}

pub async fn purge(request: &PageRequest) -> PageResult<Done> {
    let queue = request.name();
    let target = RemovalTarget::read(request, queue, Removal::Purge).await?;
    let removed = target.purge(request, confirmed_uid(request, &target.info)?).await?;
    let notice = html! { "The purge of " (name(queue)) " has removed " (messages(removed)) "." };
    Ok(Done::new(notice, request.link_to("queue", queue)))
}

pub async fn ask_delete(request: &PageRequest) -> PageResult<Confirmation> {
    let queue = request.name();
    let target = RemovalTarget::read(request, queue, Removal::Delete).await?;
    let missing = target.missing_right(request).await;
    let command = target.command(request);
    let info = target.info;
    let consumers = info.consumers.len() as u64;
    let content = html! {
        p {
            (name(queue)) " is deleted for good, with its messages, settings and schedules."
            @if consumers > 0 { " It has " (counted(consumers, "consumer")) ", which will get an error." }
            @if info.leaving > 0 { " Those on their way to another queue will still arrive." }
        }
        (losses(request, &info))
    };
    Ok(Confirmation {
        section: "queues",
        title: format!("Delete {queue}"),
        content,
        command,
        button: format!("Delete it with {}", messages(message_count(&info) - info.leaving)),
        is_destructive: true,
        missing,
        back: request.link_to("queue", queue),
    })
}

pub async fn delete(request: &PageRequest) -> PageResult<Done> {
    let queue = request.name();
    let target = RemovalTarget::read(request, queue, Removal::Delete).await?;
    target.delete(request, confirmed_uid(request, &target.info)?).await?;
    Ok(Done::new(html! { (name(queue)) " is deleted." }, request.link("queues")))
}

pub async fn ask_move(request: &PageRequest) -> PageResult<Confirmation> {
    let queue = request.name();
    let (info, cluster, permissions) = tokio::join!(
        request.admin.queue_info(queue),
        request.viewer.cluster(),
        Permissions::read(request, queue)
    );
    let info = info?;
    let cluster = cluster?;
    let others =
        cluster.status.placements.iter().filter(|shard| ![0, info.queue.shard].contains(&shard.group));
    let chosen =
        request.params.number("shard")?.or(others.clone().next().map(|shard| shard.group)).unwrap_or(0);
    let content = html! {
        p {
            (name(queue)) " is on shard " (info.queue.shard) ". While its " (size(info.bytes))
            " move, its producers and consumers "
            @if cluster.queue_balance().is_some() { "go on, but for a moment. " } @else { "wait. " }
            "Order, leases and deduplication are kept."
        }
        label {
            "To"
            select name="shard" {
                @for shard in others {
                    option value=(shard.group) selected[shard.group == chosen] {
                        "shard " (shard.group)
                        @if let Some(node) = shard.leader_node { ", led by node " (node) }
                    }
                }
            }
        }
    };
    Ok(Confirmation {
        section: "queues",
        title: format!("Move {queue} to another shard"),
        content,
        command: request.command("cluster move-queue").argument(queue).argument(chosen),
        button: "Move".to_owned(),
        is_destructive: false,
        missing: permissions.lacks(AccessAction::Cluster),
        back: request.link_to("queue", queue),
    })
}

pub async fn move_to_shard(request: &PageRequest) -> PageResult<Done> {
    let admin = request.admin.clone();
    let queue = request.name().to_owned();
    let shard = request.params.required_number("shard")?;
    let call = async move { admin.move_queue(&queue, shard).await };
    request.console.jobs.start_call(request, "Changing the shard of", call)?;
    // The page of the queue would wait until it has moved.
    Ok(Done { notice: None, next: request.link("activity") })
}

/// Names what goes, and asks for the name if that is anything.
fn losses(request: &PageRequest, info: &QueueInfo) -> Html {
    let kinds = [
        (info.ready.saturating_sub(info.delayed), "waiting"),
        (info.delayed, "delayed"),
        (info.leased, "in flight"),
        (info.parked, "parked"),
        (info.leaving, "on their way to another queue"),
    ];
    html! {
        (seen_field(request, "uid", info.queue.uid))
        @if message_count(info) == 0 { p { "It is empty at the moment." } } @else {
            ul { @for (count, kind) in kinds { @if count > 0 { li { (thousands(count)) " " (kind) } } } }
            (name_field(&info.queue.name))
        }
    }
}

/// The uid of the queue that the person saw. If it has messages now, its name must have been typed.
fn confirmed_uid(request: &PageRequest, info: &QueueInfo) -> PageResult<u64> {
    let uid = request.params.required_number("uid")?;
    if message_count(info) > 0 {
        check_name_field(request, request.name())?;
    }
    Ok(uid)
}
