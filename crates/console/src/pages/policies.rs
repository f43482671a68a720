//! The policies of a namespace in order of precedence, each with the queues that it matches.

use futures::{StreamExt as _, stream};
use maud::{Html, html};
use phalanx_client::{AccessAction, Extended, Policy, QueueStatsPage, QueueStatsQuery};

use crate::html::text::{Visible, counted};
use crate::html::widgets::{button, columns, empty, name, offset_links, pager, queue_link, table};
use crate::settings::{self, settings_of};
use crate::web::error::PageResult;
use crate::web::permissions::{MissingRight, Permissions};
use crate::web::reply::Page;
use crate::web::request::{PageRequest, part};

const POLICIES_PER_PAGE: usize = 25;
const QUEUES_NAMED: u32 = 3;
/// Calls at once.
const PARALLEL: usize = 8;

pub async fn show(request: &PageRequest) -> PageResult {
    let offset = request.params.number("offset")?.unwrap_or(0);
    let (policies, permissions) =
        tokio::join!(request.admin.extended().policies(), Permissions::read(request, ""));
    let mut policies = policies?;
    let missing = permissions.lacks(AccessAction::Manage);
    // They come by name, which also decides between equal precedences.
    policies.sort_by_key(|policy| std::cmp::Reverse(policy.precedence));
    let total = policies.len() as u64;
    let shown =
        policies.into_iter().skip(usize::try_from(offset).unwrap_or(usize::MAX)).take(POLICIES_PER_PAGE);
    let rows: Vec<Html> =
        stream::iter(shown).map(|policy| row(request, policy, missing)).buffered(PARALLEL).collect().await;
    let (previous, next) = offset_links(&request.here(), "offset", offset, POLICIES_PER_PAGE as u64, total);
    let head = html! {
        (columns(&["Policy", "Precedence", "Pattern", "Sets", "Fits"])) th { span.unseen { "Actions" } }
    };
    let command = request.command("policy put").argument("slow").argument("reports.#").option("lease", "5m");
    let content = html! {
        div.head {
            h1 { "Policies" } (button("Create a policy", &request.link("put-policy"), "primary", missing))
        }
        section.card {
            @if total == 0 {
                (empty(
                    "This namespace has no policies. A policy gives settings to all queues whose \
                     names fit its pattern:",
                    Some(command),
                ))
            } @else {
                (table("Policies", "", head, html! { @for row in rows { (row) } }))
                (pager(
                    html! {
                        "A queue has its own setting, else that of the first policy here that fits, else the "
                        "default."
                    },
                    previous,
                    next,
                ))
            }
        }
    };
    Ok(Page::new("policies", "Policies", content).into())
}

/// The first queues whose names fit the pattern of a policy; `None` if that cannot be told.
pub async fn queues_matching(request: &PageRequest, pattern: &str) -> Option<QueueStatsPage> {
    let mut query = QueueStatsQuery::default();
    query.pattern = pattern.to_owned();
    query.limit = QUEUES_NAMED;
    part(request.queue_stats(&query)).await.ok()
}

async fn row(request: &PageRequest, policy: Extended<Policy>, missing: MissingRight) -> Html {
    let fitting = queues_matching(request, &policy.pattern).await;
    let settings = settings_of(false).into_iter();
    let values = settings.map(|setting| (setting.label, settings::text(setting, &policy.settings())));
    html! {
        tr {
            td { (name(&policy.name)) }
            td { (policy.precedence) }
            td { (name(&policy.pattern)) }
            td {
                @for (label, value) in values.filter(|(_, value)| !value.is_empty()) {
                    div { span.quiet { (label) } " " (Visible(&value)) }
                }
            }
            td {
                @if let Some(fitting) = fitting {
                    @for queue in &fitting.queues { div { (queue_link(request, &queue.name)) } }
                    @if fitting.matching == 0 { span.quiet { "no queue" } }
                    @if fitting.matching > QUEUES_NAMED.into() {
                        a href=(request.link("queues").with("pattern", &policy.pattern)) {
                            "All " (counted(fitting.matching, "queue"))
                        }
                    }
                }
            }
            td.end {
                (button("Change", &request.link_to("put-policy", &policy.name), "", missing)) " "
                (button("Delete …", &request.link_to("delete-policy", &policy.name), "danger", missing))
            }
        }
    }
}
