//! A one-line summary of a job: its description, its progress, and a stop button.

use std::time::Duration;

use maud::{Html, html};

use super::text::{Visible, since, thousands};
use super::widgets::{Tone, state};
use crate::jobs::{JobState, JobStatus};
use crate::web::error::sentence;
use crate::web::link::Link;
use crate::web::request::PageRequest;

/// A job stays at the foot of the pages for this long after it has ended.
const SHOWN_AFTER_END: Duration = Duration::from_secs(20);

/// The jobs that belong at the foot of every page.
pub fn recent(request: &PageRequest) -> Vec<JobStatus> {
    let mut jobs = request.console.jobs.of(request);
    jobs.retain(|job| job.ended.is_none_or(|ended| since(ended, request.now) < SHOWN_AFTER_END));
    jobs
}

pub fn render(request: &PageRequest, job: &JobStatus) -> Html {
    let queue = Link::to("queue").with("ns", &job.namespace).with("name", &job.queue);
    let progress = job.progress.clone().unwrap_or_default();
    let is_running = job.state == JobState::Running;
    html! {
        div.job {
            p { (job.doing) " " a.name href=(queue) { (Visible(&job.queue)) } }
            @if is_running {
                progress value=[job.expected.map(|_| progress.done)] max=[job.expected] aria-label="Progress"
                    {}
            }
            p {
                @if job.progress.is_some() { (thousands(progress.done)) }
                @if let Some(expected) = job.expected { " of " (thousands(expected)) }
                @if progress.leased > 0 { "; " (thousands(progress.leased)) " in flight stayed" }
                @for (why, count) in &progress.refused {
                    "; " (thousands(*count)) " left out: " (Visible(why))
                }
            }
            @match &job.state {
                JobState::Running if job.can_be_stopped() => {
                    form method="post" action=(request.link("stop-job").with("id", job.id)) {
                        button { "Stop" }
                    }
                }
                JobState::Running => span.quiet {
                    @if job.progress.is_some() { "stopping" } @else { "running" }
                },
                JobState::Finished => (state(Tone::Well, "done")),
                JobState::Ineffective => (state(Tone::Bad, "failed")),
                JobState::Stopped => (state(Tone::Warning, "stopped")),
                JobState::Failed(error) => {
                    (state(Tone::Bad, "failed"))
                    p { (Visible(&sentence(&error.to_string()))) }
                }
            }
        }
    }
}
