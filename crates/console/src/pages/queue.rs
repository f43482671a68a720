//! One queue or subscription: why it is stalled, its last hour, and its groups, consumers and settings.

use maud::{Html, html};
use phalanx_client::{
    AccessAction, Annotations, AuditEntry, AuditQuery, ConsumerInfo, Extended, QueueCondition, QueueInfo,
    QueueStats,
};
use phalanx_formats::settings::{NO_LIMIT, Setting};
use phalanx_gateway::objects::Role;

use super::diagnosis;
use super::groups::{self, GroupRow, who};
use super::queue_gateways::GatewayViews;
use crate::changes::removal::Removal;
use crate::html::text::{NO_VALUE, Visible, counted, minute, percent, rate, span_or_none, thousands};
use crate::html::widgets::{Tone, banner, button, card, columns, empty, figures, name, table};
use crate::html::{chart, object_detail};
use crate::objects::{Ownership, mark_dead_letter_queues, stored_queue};
use crate::queue_facts::{count_in, message_count};
use crate::settings::{self, COMMON_COUNT, default_text, inherited, own_text, settings_of};
use crate::web::error::PageResult;
use crate::web::permissions::{MissingRight, Permissions, lacks_to_change};
use crate::web::reply::Page;
use crate::web::request::{PageRequest, part};

const GROUPS_SHOWN: u32 = 5;
const CONSUMERS_SHOWN: usize = 50;
/// Calls that change the settings of a queue or a subscription.
const UPDATE_CALLS: [&str; 2] = ["UpdateQueue", "UpdateSubscription"];

struct QueueView {
    info: Extended<QueueInfo>,
    stats: QueueStats,
    permissions: Permissions,
    /// The permission that the viewer lacks to change or delete the queue. For a subscription, it is a
    /// permission on its topic.
    missing_for_settings: MissingRight,
    groups: PageResult<Vec<GroupRow>>,
    last_update: Option<AuditEntry>,
    ownership: Ownership,
}

pub async fn show(request: &PageRequest) -> PageResult {
    let admin = &request.admin;
    let queue = request.name();
    let (info, stats, history, books, permissions) = tokio::join!(
        admin.extended().queue_info(queue),
        request.viewer.stats.read_one(admin, queue),
        part(admin.queue_history(queue)),
        super::books::read(request),
        Permissions::read(request, queue),
    );
    let info = info?;
    let mut stats = stats?;
    let stored = stored_queue(queue, stats.is_subscription);
    let ownership = Ownership::of(request, &stored, &info.queue.annotations);
    // What is not allowed is not tried: each refusal is an entry of the audit log.
    let shows_groups = info.groups > 0 && permissions.lacks(AccessAction::Browse).is_none();
    let (groups, last_update, gateways, ()) = tokio::join!(
        async { if shows_groups { part(groups::read(request, GROUPS_SHOWN)).await } else { Ok(Vec::new()) } },
        last_update(request, &info, &permissions),
        GatewayViews::read(request, &stored, &ownership),
        mark_dead_letter_queues(request, std::slice::from_mut(&mut stats)),
    );
    let missing_for_settings =
        match queue.rsplit_once('/').filter(|(topic, _)| stats.is_subscription && !topic.is_empty()) {
            Some((topic, _)) => lacks_to_change(request, topic, queue).await,
            None => permissions.lacks(AccessAction::Manage),
        };
    let has_own_name =
        matches!(&ownership, Ownership::Object(id, Role::Whole | Role::Transient) if id.name == queue);
    let view = QueueView { info, stats, permissions, missing_for_settings, groups, last_update, ownership };
    let content = html! {
        (head(request, &view))
        @if !has_own_name { (object_detail::ownership(request, &view.ownership)) }
        div #health data-live { (sentence(request, &view, super::books::warning(&books))) }
        (numbers(&view))
        (chart::history(&history))
        (crate::html::books::cards(&books, None))
        @if !view.info.parts().is_empty() { div #parts data-live { (parts(request, &view)) } }
        div #holders.stack data-live { (gateways.holders(request)) }
        div #groups data-live { @if view.info.groups > 0 { (group_card(request, &view)) } }
        div #consumers data-live { (consumers(request, &view.info)) }
        div #views.stack data-live { (gateways.views(request)) }
        div #settings data-live { (settings(request, &view)) }
    };
    Ok(Page::new("queues", queue, content).live().into())
}

async fn last_update(
    request: &PageRequest,
    info: &QueueInfo,
    permissions: &Permissions,
) -> Option<AuditEntry> {
    if info.queue.updated == info.queue.created || permissions.lacks(AccessAction::Manage).is_some() {
        return None;
    }
    let mut query = AuditQuery::default();
    query.name.clone_from(&info.queue.name);
    let entries = part(request.admin.read_audit(&query)).await.ok()?.entries;
    entries.into_iter().find(|entry| UPDATE_CALLS.contains(&&*entry.call) && entry.outcome == "ok")
}

fn head(request: &PageRequest, view: &QueueView) -> Html {
    let queue = &view.info.queue;
    let lacks = |action| view.permissions.lacks(action);
    let link = |page| request.link_to(page, &queue.name);
    let topic = queue.name.rsplit_once('/').filter(|_| view.stats.is_subscription).map(|(topic, _)| topic);
    let topic = topic.filter(|topic| !topic.is_empty());
    // The limit is the first field of the form when it is the problem.
    let is_reached = |count: u64, max: Option<u64>| {
        max.is_some_and(|max| count as f64 >= max as f64 * view.stats.fullness * 0.9)
    };
    let limit = if is_reached(message_count(&view.info), queue.settings.length_max) {
        "length-max"
    } else if is_reached(view.stats.waiting, view.info.extra.ready_max) {
        "ready-max"
    } else if is_reached(view.info.bytes, view.info.extra.ready_bytes_max) {
        "ready-bytes-max"
    } else {
        "bytes-max"
    };
    let change = link("change-queue")
        .with("first", if view.stats.condition == QueueCondition::NearlyFull { limit } else { "" });
    html! {
        div #head.head data-live {
            div {
                h1 { (name(&queue.name)) }
                p.quiet {
                    @if let Some(topic) = topic {
                        "Subscription of " a.name href=(request.link_to("topic", topic)) { (Visible(topic)) }
                        ", "
                    }
                    @else { "In " (Visible(&queue.namespace)) ", " }
                    @if view.info.parts().is_empty() {
                        "shard " (queue.shard) ", led by node " (view.info.leader_node) ", "
                    } @else { "partitioned, " }
                    a href=(link("activity")) {
                        @if queue.updated == queue.created { "created " } @else { "changed " }
                        (minute(queue.updated))
                        @if let Some(entry) =
                            view.last_update.as_ref().filter(|entry| !entry.subject.is_empty()) {
                            " by " (Visible(&entry.subject))
                        }
                    }
                }
            }
            (button("Messages", &link("messages"), "primary", lacks(AccessAction::Browse)))
            @if !view.stats.is_subscription && !matches!(view.ownership, Ownership::Internal) {
                (button("Send one", &link("send"), "", lacks(AccessAction::Send)))
            }
            (button("Change", &change, "", view.missing_for_settings))
            @if !Removal::Purge.is_refused_for(&view.ownership) {
                (button("Purge …", &link("purge-queue"), "danger", lacks(AccessAction::Manage)))
            }
            @if !Removal::Delete.is_refused_for(&view.ownership) {
                (button("Delete …", &link("delete-queue"), "danger", view.missing_for_settings))
            }
        }
    }
}

fn sentence(request: &PageRequest, view: &QueueView, discards: Option<Html>) -> Html {
    let Some(finding) = diagnosis::of_queue(request, &view.stats) else {
        let stats = &view.stats;
        let consumers = counted(view.stats.consumers.into(), "consumer");
        let text = html! {
            @if stats.waiting + stats.in_flight == 0 && stats.acked_per_second == 0.0 {
                "Nothing waits. It has " (consumers) "."
            }
            @else {
                "With " (consumers) ", " (rate(stats.acked_per_second))
                " messages a second are acknowledged."
            }
        };
        return discards.unwrap_or_else(|| banner(Tone::Well, text, html! {}));
    };
    let info = &view.info;
    let oldest_group = view.groups.iter().flatten().next();
    let text = html! {
        (finding.headline) " " (finding.details)
        @if let Some(last) = info.last_consumer.as_ref().filter(|_| view.stats.consumers == 0) {
            " The last consumer was " (who(last))
            @if let Some(left) = info.last_consumer_left { "; it left at " (minute(left)) }
            "."
        }
        @if let Some(reason) = oldest_group.and_then(|group| groups::blockage(group, info)) { " " (reason) }
    };
    let (label, link) = &finding.help;
    let help = html! { @if link.page() != "queue" { (button(label, link, "", None)) } };
    html! { (banner(finding.tone, text, help)) (discards.unwrap_or_default()) }
}

fn numbers(view: &QueueView) -> Html {
    let info = &view.info;
    let value = |text: String| html! { (text) };
    let deferred = match view.stats.deferred {
        0 => String::new(),
        count => format!("({} deferred)", thousands(count)),
    };
    figures(&[
        ("Waiting", value(thousands(count_in(info, Some(phalanx_client::MessageState::Ready)))), ""),
        ("In flight", value(thousands(info.leased)), ""),
        ("Delayed", value(thousands(info.delayed)), ""),
        ("Parked", value(thousands(info.parked)), deferred.as_str()),
        ("Oldest", value(span_or_none(info.oldest_age)), ""),
        ("Full", value(percent(view.stats.fullness)), ""),
    ])
}

fn group_card(request: &PageRequest, view: &QueueView) -> Html {
    let missing = view.permissions.lacks(AccessAction::Browse);
    let all = button(
        &format!("Groups ({})", thousands(view.info.groups)),
        &request.link_to("groups", request.name()),
        "",
        missing,
    );
    let content = match &view.groups {
        Ok(rows) if rows.is_empty() => html! {},
        Ok(rows) => groups::render(request, rows, &view.info),
        Err(error) => error.banner(),
    };
    card("Oldest ordering groups", all, content)
}

fn parts(request: &PageRequest, view: &QueueView) -> Html {
    let rows = html! {
        @for part in view.info.parts() {
            tr {
                td { a.name href=(request.link_to("queue", &part.name)) { (Visible(&part.name)) } }
                td { (part.shard) }
                td { "node " (part.leader_node) }
                td { (thousands(part.ready)) }
                td { (thousands(part.leased)) }
                td { (thousands(part.sent_total)) }
            }
        }
    };
    let head = columns(&["Part", "Shard", "Leader", "Ready", "In flight", "Sent"]);
    card("Parts", html! {}, table("Parts", "n4", head, rows))
}

fn consumers(request: &PageRequest, info: &QueueInfo) -> Html {
    let mut consumers: Vec<&ConsumerInfo> = info.consumers.iter().collect();
    consumers.sort_by_key(|consumer| (&consumer.name, consumer.consumer_id.map(|id| id.to_u128())));
    let rows = html! {
        @for consumer in consumers.iter().take(CONSUMERS_SHOWN) {
            tr {
                td { (who(consumer)) }
                td {
                    @if !consumer.attached {
                        "not attached"
                    } @else if consumer.stands_by {
                        "stands by"
                    } @else {
                        "attached"
                    }
                }
                td { @if let Some(since) = consumer.since { (minute(since)) } @else { (NO_VALUE) } }
                td {
                    (thousands(consumer.in_hand.into()))
                    // A consumer that polls has no window.
                    @if consumer.window_messages > 0 { " of " (thousands(consumer.window_messages.into())) }
                }
                td { (thousands(consumer.acked_total)) }
            }
        }
    };
    let content = if consumers.is_empty() {
        empty(
            "None is attached. This command is one:",
            Some(request.command("consume").argument(request.name())),
        )
    } else {
        table("Consumers", "n4", columns(&["Consumer", "State", "Since", "In flight", "Acknowledged"]), rows)
    };
    let shown = html! {
        @if consumers.len() > CONSUMERS_SHOWN {
            span.quiet { (CONSUMERS_SHOWN) " of " (thousands(consumers.len() as u64)) }
        }
    };
    card("Consumers", shown, content)
}

fn settings(request: &PageRequest, view: &QueueView) -> Html {
    let rows = html! {
        @for (index, setting) in settings_of(view.stats.is_subscription).into_iter().enumerate() {
            @let (value, origin) = value_and_origin(&view.info, setting);
            @if index < COMMON_COUNT || origin != "default" {
                tr {
                    td { (setting.label) }
                    td {
                        @if setting.flag == "dead-letter" && origin != "default" {
                            (target_link(request, &value))
                        } @else {
                            (Visible(&value))
                        }
                    }
                    td.quiet { (Visible(&origin)) }
                }
            }
        }
    };
    let missing = view.permissions.lacks(AccessAction::Cluster);
    let other_shard = html! {
        @if !view.stats.is_subscription && view.info.parts().is_empty() {
            (button("Move to another shard …", &request.link_to("move-queue", request.name()), "", missing))
        }
    };
    card("Settings", other_shard, table("Settings", "", columns(&["Setting", "Value", "From"]), rows))
}

/// A dead-letter target may be a queue or a topic: the search knows which.
fn target_link(request: &PageRequest, target: &str) -> Html {
    let shown = request.protocols().shown_name(&stored_queue(target, false), &Annotations::new());
    html! { a.name href=(request.link("find").with("q", target)) { (Visible(&shown)) } }
}

fn value_and_origin(info: &Extended<QueueInfo>, setting: &Setting) -> (String, String) {
    let queue = info.queue();
    let in_force = &queue.settings();
    let policies = &queue.policies();
    let origin = match inherited(setting, in_force, policies).1 {
        Some(policy) => format!("policy {} (precedence {})", policy.name, policy.precedence),
        None if own_text(setting, in_force, policies).is_empty() => "default".to_owned(),
        None => "this queue".to_owned(),
    };
    if setting.get(in_force).is_some_and(|value| setting.is_unlimited(&value)) {
        return (NO_LIMIT.to_owned(), origin);
    }
    let value = Some(settings::text(setting, in_force)).filter(|value| !value.is_empty());
    (value.unwrap_or_else(|| default_text(setting, in_force)), origin)
}
