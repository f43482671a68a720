//! The schedules of all queues. Those that have skipped a firing come first, and the rest are sorted by their
//! next firing.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use maud::{Html, html};
use phalanx_client::{AccessAction, Error, QueueFilter, QueueStatsQuery, ScheduleInfo};

use super::topics::or_none;
use crate::html::text::{NO_VALUE, counted, thousands, time};
use crate::html::widgets::{
    Tone, button, columns, empty, name, offset_links, pager, queue_link, state, table,
};
use crate::web::error::PageResult;
use crate::web::permissions::{MissingRight, Permissions};
use crate::web::reply::Page;
use crate::web::request::PageRequest;

const QUEUES_PER_PAGE: u32 = 50;
/// Calls at once.
const PARALLEL: usize = 8;

struct ScheduleRow {
    queue: String,
    info: ScheduleInfo,
    missing: MissingRight,
}

pub async fn show(request: &PageRequest) -> PageResult {
    let offset = request.params.number("offset")?.unwrap_or(0);
    let mut query = QueueStatsQuery::default();
    query.filter = QueueFilter::Scheduled;
    query.limit = QUEUES_PER_PAGE;
    query.offset = u32::try_from(offset).unwrap_or(u32::MAX);
    let queues = request.queue_stats(&query).await?;
    let reads = stream::iter(queues.queues).map(|queue| read(request, queue.name));
    let mut rows: Vec<ScheduleRow> = reads.buffered(PARALLEL).try_concat().await?;
    rows.sort_by_key(|row| (row.info.skipped_total == 0, row.info.next.is_none(), row.info.next));
    let (previous, next) =
        offset_links(&request.here(), "offset", offset, QUEUES_PER_PAGE.into(), queues.matching);
    let head = html! {
        (columns(&["Schedule", "Queue", "When", "State", "Next", "Last", "Fired"])) th {
            span.unseen { "Action" }
        }
    };
    let command = request
        .command("schedule create")
        .argument("reports")
        .argument("nightly")
        .argument("run")
        .option("cron", "0 3 * * *");
    let content = html! {
        h1 { "Schedules" }
        section.card {
            @if rows.is_empty() {
                (empty(
                    "No queue that you may browse has a schedule. A schedule sends a message regularly:",
                    Some(command),
                ))
            }
            @else { (table("Schedules", "n5", head, html! { @for row in &rows { (render(request, row)) } })) }
            @if previous.is_some() || next.is_some() {
                (pager(html! { (counted(queues.matching, "queue")) " have schedules." }, previous, next))
            }
        }
    };
    Ok(Page::new("schedules", "Schedules", content).into())
}

async fn read(request: &PageRequest, queue: String) -> Result<Vec<ScheduleRow>, Error> {
    let permissions = Permissions::read(request, &queue).await;
    if permissions.lacks(AccessAction::Browse).is_some() {
        return Ok(Vec::new());
    }
    let schedules = or_none(request.admin.schedules(&queue).await)?;
    let missing = permissions.lacks(AccessAction::Manage);
    Ok(schedules.into_iter().map(|info| ScheduleRow { queue: queue.clone(), info, missing }).collect())
}

fn render(request: &PageRequest, ScheduleRow { queue, info, missing }: &ScheduleRow) -> Html {
    let (word, label) = if info.paused { ("resume", "Resume") } else { ("pause", "Pause") };
    let link =
        request.link_to("pause-schedule", queue).with("schedule", &info.schedule.name).with("do", word);
    let zone = if info.schedule.time_zone.is_empty() { "UTC" } else { &info.schedule.time_zone };
    html! {
        tr {
            td { (name(&info.schedule.name)) }
            td { (queue_link(request, queue)) }
            td { (name(&info.schedule.cron)) " " small { (name(zone)) } }
            td {
                @if info.skipped_total > 0 {
                    (state(Tone::Warning, &format!("{} skipped: queue full", thousands(info.skipped_total))))
                    " "
                }
                @if info.paused {
                    (state(Tone::Warning, "paused"))
                } @else if info.skipped_total == 0 {
                    (state(Tone::Well, "running"))
                }
            }
            @for at in [info.next, info.last] {
                td { @if let Some(at) = at { (time(at)) } @else { (NO_VALUE) } }
            }
            td { (thousands(info.fired_total)) }
            td { (button(label, &link, "", *missing)) }
        }
    }
}
