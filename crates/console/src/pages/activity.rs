//! The jobs of this console, and the audit log of changes.

use std::time::{Duration, SystemTime};

use maud::{Html, html};
use phalanx_client::{AuditEntry, AuditPage, AuditQuery};

use super::access::subject_name;
use crate::html::job_line;
use crate::html::text::{Visible, excerpt, listed, since, time};
use crate::html::widgets::{Tone, card, columns, empty, hidden_fields, name, pager, state, table};
use crate::web::error::PageResult;
use crate::web::reply::Page;
use crate::web::request::{PageRequest, part};

const ENTRIES_PER_PAGE: u32 = 100;
const JOBS_SHOWN: usize = 20;
const DETAIL_CHARS_MAX: usize = 200;

pub async fn show(request: &PageRequest) -> PageResult {
    let params = &request.params;
    let mut query = AuditQuery::default();
    query.name = request.name().to_owned();
    query.subject = subject_name(params.text("who"));
    query.limit = ENTRIES_PER_PAGE;
    query.before = params
        .number("before")?
        .and_then(|micros| SystemTime::UNIX_EPOCH.checked_add(Duration::from_micros(micros)));
    let audit = part(request.admin.read_audit(&query)).await;
    let content = html! {
        h1 { "Activity" @if !query.name.is_empty() { " of " (name(&query.name)) } }
        (job_card(request))
        section.card {
            header { h2 { "Who changed what" } }
            form.row.search action="activity" {
                (hidden_fields(&request.link("activity")))
                input name="name" value=(query.name) aria-label="Queue, topic or policy"
                    placeholder="Queue, topic or policy" autocapitalize="none";
                input name="who" value=(query.subject) aria-label="User" placeholder="User"
                    autocapitalize="none";
                button { "Find" }
            }
            @match &audit { Ok(page) => (entries(request, page)), Err(error) => (error.banner()) }
        }
    };
    Ok(Page::new("activity", "Activity", content).into())
}

/// Shows only the jobs. Pages that do not refresh themselves fetch this one while a job runs, since it makes
/// no call to the cluster.
pub async fn show_jobs(request: &PageRequest) -> PageResult {
    Ok(Page::new("activity", "Jobs", html! { h1 { "Jobs" } (job_card(request)) }).live().into())
}

fn job_card(request: &PageRequest) -> Html {
    let jobs = request.console.jobs.of(request);
    let rows = html! {
        @for job in jobs.iter().take(JOBS_SHOWN) {
            tr { td { (time(job.started)) } td { (job_line::render(request, job)) } }
        }
    };
    html! {
        div #job-list data-live {
            @if !jobs.is_empty() {
                (card(
                    "Your jobs in this console",
                    html! {},
                    table("Jobs", "", columns(&["Started", "Job"]), rows),
                ))
            }
        }
    }
}

fn entries(request: &PageRequest, page: &AuditPage) -> Html {
    let rows = html! { @for entry in &page.entries { (row(request, entry)) } };
    let older = page
        .entries
        .last()
        .filter(|_| page.has_more)
        .map(|last| request.here().with("before", since(SystemTime::UNIX_EPOCH, last.at).as_micros()));
    let note = html! {
        "Each node remembers its newest 10,000 entries until it restarts; its audit log has all."
        @if !page.silent_nodes.is_empty() {
            " " (state(Tone::Warning, &format!("No entries of node {}", listed(&page.silent_nodes))))
        }
    };
    html! {
        @if page.entries.is_empty() { (empty("The nodes remember no such change.", None)) }
        @else {
            (table("Changes, newest first", "", columns(&["Time", "Who", "What", "On", "Outcome"]), rows))
        }
        (pager(note, None, older))
    }
}

fn row(request: &PageRequest, entry: &AuditEntry) -> Html {
    let is_here = entry.namespace == request.namespace();
    let is_allowed = ["ok", "allowed"].contains(&&*entry.outcome);
    html! {
        tr {
            td { (time(entry.at)) @if entry.count > 1 { " " small { (entry.count) " times" } } }
            td {
                @if entry.subject.is_empty() { span.quiet { "no name" } } @else { (name(&entry.subject)) }
                " " small { (Visible(&entry.address)) }
            }
            td { (Visible(&entry.call)) " " small { (excerpt(entry.detail.as_bytes(), DETAIL_CHARS_MAX)) } }
            td {
                (name(&entry.name))
                @if !is_here && !entry.namespace.is_empty() {
                    " " small { "in " (Visible(&entry.namespace)) }
                }
            }
            td { (state(if is_allowed { Tone::Well } else { Tone::Warning }, &entry.outcome)) }
        }
    }
}
