//! Bulk actions on selected messages: send back, move, redrive, free or delete. The messages are counted
//! first, and a job then does the work.

use std::time::{Duration, SystemTime};

use maud::{Html, html};
use phalanx_client::{AccessAction, Error, MessageState, QueueInfo, Selection, SelectionAction};
use phalanx_formats::parse;
use phalanx_operator::messages::{InspectedQueue, JobOptions, JobProgress};
use tokio::time::Instant;

use super::{Confirmation, Done, check_name_field, name_field, seen_field, text_field};
use crate::html::command::ShellCommand;
use crate::html::text::{Visible, is_blank, listed, messages, span, thousands, unix_ms};
use crate::html::widgets::{Tone, banner, name};
use crate::queue_facts::{count_in, inspect, subscription_names};
use crate::selection::{MessageSearch, sequences};
use crate::web::error::{PageError, PageResult};
use crate::web::link::Link;
use crate::web::params::Choice;
use crate::web::permissions::Permissions;
use crate::web::reply::Reply;
use crate::web::request::PageRequest;

/// The count stops after this time, and the page says "at least".
const COUNT_TIME_MAX: Duration = Duration::from_secs(3);
/// Messages a second that go back to consumers unless the person says otherwise. They have failed before.
const RATE_DEFAULT: &str = "100";

#[derive(Clone, Copy, PartialEq, Eq)]
enum JobKind {
    SendBack,
    Move,
    Redrive,
    EndLease,
    Delete,
}

const KINDS: [Choice<JobKind>; 5] = [
    ("back", "Send back", JobKind::SendBack),
    ("move", "Move", JobKind::Move),
    ("redrive", "Redrive", JobKind::Redrive),
    ("end-lease", "Free", JobKind::EndLease),
    ("delete", "Delete", JobKind::Delete),
];

/// A job, as the address and the form describe it.
struct JobPlan<'a> {
    request: &'a PageRequest,
    queue: InspectedQueue,
    kind: JobKind,
    verb: &'static str,
    search: MessageSearch,
    sequences: Vec<u64>,
    is_subscription: bool,
    /// When it was counted. "In the last hour" means the same for the count and for the job.
    counted_at: SystemTime,
}

/// Selected messages.
#[derive(Default)]
struct SelectionCount {
    count: u64,
    /// More may match.
    is_partial: bool,
    /// What a dry run has said.
    forecast: JobProgress,
    warnings: Vec<String>,
}

pub async fn ask(request: &PageRequest) -> PageResult<Confirmation> {
    let plan = JobPlan::of(request).await?;
    let queue = request.name();
    let info = &plan.queue.info;
    let missing = Permissions::read(request, queue).await.lacks(AccessAction::Manage);
    let end = plan.queue.end_sequence().await?;
    let counted = match request.params.seen("count") {
        Some(count) => SelectionCount {
            count,
            is_partial: request.params.seen("partial") == Some(1),
            ..SelectionCount::default()
        },
        None if missing.is_some() => SelectionCount { is_partial: true, ..SelectionCount::default() },
        None => plan.count(end).await?,
    };
    let amount = format!("{}{}", if counted.is_partial { "at least " } else { "" }, messages(counted.count));
    let content = html! {
        (plan.explanation(&amount, info))
        (forecast(&counted.forecast))
        @for warning in &counted.warnings {
            (banner(Tone::Warning, html! { (Visible(warning)) "." }, html! {}))
        }
        (seen_field(request, "uid", info.queue.uid))
        (seen_field(request, "end", end))
        (seen_field(request, "counted-at", unix_ms(plan.counted_at)))
        (seen_field(request, "count", counted.count))
        (seen_field(request, "partial", counted.is_partial.into()))
        div.fields {
            @if plan.kind == JobKind::Move { (text_field(request, "to", "To the queue or topic", "", "")) }
            (text_field(
                request,
                "rate",
                "Messages a second",
                plan.rate_text(),
                "Empty: as fast as the cluster can.",
            ))
        }
        p #estimate.quiet {
            @if let Ok(Some(rate)) = plan.rate() {
                "That takes about " (span(Duration::from_secs(counted.count.div_ceil(rate.into())))) ". "
            }
            "You can stop it at any time. The job goes on if you close this page."
        }
        @if plan.needs_name() { (name_field(queue)) }
    };
    Ok(Confirmation {
        section: "queues",
        title: format!("{} messages of {queue}", plan.verb),
        content,
        command: plan.command(),
        button: format!("{} {amount}", plan.verb),
        is_destructive: plan.kind == JobKind::Delete,
        missing,
        back: plan.list(),
    })
}

pub async fn start_job(request: &PageRequest) -> PageResult<Done> {
    let plan = JobPlan::of(request).await?;
    let params = &request.params;
    if plan.needs_name() {
        check_name_field(request, request.name())?;
    }
    let (doing, action) = match (plan.kind, params.typed("to")) {
        (JobKind::SendBack, _) => ("Sending back from", SelectionAction::MoveBack),
        (JobKind::Move, "") => {
            return Err(PageError::Input("Name the queue or topic to move them to.".into()));
        }
        (JobKind::Move, target) => ("Moving from", SelectionAction::Move(target.to_owned())),
        (JobKind::Redrive, _) => ("Redriving in", SelectionAction::Redrive),
        (JobKind::EndLease, _) => ("Freeing in", SelectionAction::EndLease),
        (JobKind::Delete, _) => ("Deleting from", SelectionAction::Delete),
    };
    let uid = params.required_number("uid")?;
    let end = params.required_number("end")?;
    let expected = params.seen("count").filter(|_| params.seen("partial") == Some(0));
    // Old messages change their state, too: more of them may be parked by now.
    if let Some(expected) = expected.filter(|_| plan.selection().parked || plan.selection().state.is_some()) {
        let now = plan.count_before(end).await?.count;
        if now > expected {
            return Err(PageError::Stale(format!("Nothing was changed: by now, {} fit.", messages(now))));
        }
    }
    // Messages that came after the count are none of those that the person agreed to.
    let options = JobOptions {
        is_dry_run: false,
        rate: plan.rate()?,
        end_sequence: Some(end),
        uid: Some(uid),
        includes_deferred: false,
    };
    let job = Box::pin(plan.queue.job(plan.selection(), action, options)).await?;
    request.console.jobs.start_on_selection(request, doing, expected, job)?;
    Ok(Done { notice: None, next: request.link_to("queue", request.name()) })
}

pub async fn stop_job(request: &PageRequest) -> PageResult {
    let job = request.console.jobs.stop(request, request.params.required_number("id")?);
    let job = job.ok_or_else(|| PageError::Input("This console does not know that job any more.".into()))?;
    Ok(Reply::Redirect(Link::to("activity").with("ns", job.namespace)))
}

/// The page that asks whether to end the lease of a message, in the queue that the request is about.
pub fn end_lease_link(request: &PageRequest, sequence: u64) -> Link {
    request.link_to("start-job", request.name()).with("do", "end-lease").with("seq", sequence)
}

/// Where messages will go, and which will stay.
fn forecast(progress: &JobProgress) -> Html {
    let tone = if progress.is_failure() { Tone::Bad } else { Tone::Warning };
    html! {
        @for (source, count) in &progress.targets {
            p { (messages(*count)) " will go to " (name(source)) "." }
        }
        @for (why, count) in &progress.refused {
            (banner(tone, html! { (messages(*count)) " will stay: " (Visible(why)) "." }, html! {}))
        }
    }
}

impl<'a> JobPlan<'a> {
    async fn of(request: &'a PageRequest) -> PageResult<Self> {
        let params = &request.params;
        let (_, verb, kind) = *params.choice("do", &KINDS)?;
        let counted_at = params.seen("counted-at").map(Duration::from_millis);
        let counted_at =
            counted_at.and_then(|ms| SystemTime::UNIX_EPOCH.checked_add(ms)).unwrap_or(request.now);
        let sequences = sequences(params)?;
        let queue = inspect(request, request.name()).await?;
        let search = MessageSearch::of(params, counted_at)?;
        let is_subscription = subscription_names(request).await?.is_some();
        Ok(Self { request, queue, kind, verb, search, sequences, is_subscription, counted_at })
    }

    fn selection(&self) -> Selection {
        let selection = Selection { sequences: self.sequences.clone(), ..self.search.selection() };
        let is_named = selection.state.is_some() || !self.sequences.is_empty();
        let only_parked = match self.kind {
            JobKind::SendBack => false,
            JobKind::EndLease => return Selection { state: Some(MessageState::Leased), ..selection },
            JobKind::Move => self.is_subscription && !is_named,
            JobKind::Delete => self.is_subscription,
            JobKind::Redrive => true,
        };
        Selection { parked: selection.parked || only_parked, ..selection }
    }

    /// Deleting all that a search has found asks for the name, as a purge does.
    fn needs_name(&self) -> bool {
        self.kind == JobKind::Delete && self.sequences.is_empty()
    }

    fn rate_text(&self) -> &'a str {
        let default =
            if matches!(self.kind, JobKind::Delete | JobKind::EndLease) { "" } else { RATE_DEFAULT };
        self.request.params.get("rate").unwrap_or(default).trim()
    }

    fn rate(&self) -> PageResult<Option<u32>> {
        let read = |text| u32::try_from(parse::count(text).ok()?).ok().filter(|rate| *rate > 0);
        let wrong = || PageError::Input("Messages a second: expected a whole number, at least 1.".into());
        Some(self.rate_text())
            .filter(|text| !text.is_empty())
            .map(|text| read(text).ok_or_else(wrong))
            .transpose()
    }

    async fn count(&self, end_sequence: u64) -> PageResult<SelectionCount> {
        let info = &self.queue.info;
        let selection = self.selection();
        let state = if selection.parked { Some(MessageState::Parked) } else { selection.state };
        let is_contradiction = selection.parked && selection.state.is_some();
        if (state == Some(MessageState::Leased) && self.kind != JobKind::EndLease) || is_contradiction {
            return Ok(SelectionCount::default());
        }
        let has_decisions = match self.kind {
            JobKind::SendBack => true,
            JobKind::Redrive => {
                let stats = self.request.admin.queue_stats_of(self.request.name()).await;
                stats.is_ok_and(|stats| stats.deferred > 0)
            }
            JobKind::Move | JobKind::EndLease | JobKind::Delete => false,
        };
        if self.sequences.is_empty() && !self.search.has_conditions() && !has_decisions {
            let count = if state.is_some() { count_in(info, state) } else { info.ready + info.parked };
            return Ok(SelectionCount { count, ..SelectionCount::default() });
        }
        self.count_before(end_sequence).await
    }

    async fn count_before(&self, end_sequence: u64) -> PageResult<SelectionCount> {
        // The target of a move is not known yet.
        let action = match self.kind {
            JobKind::SendBack => SelectionAction::MoveBack,
            JobKind::Redrive => SelectionAction::Redrive,
            JobKind::EndLease => SelectionAction::EndLease,
            JobKind::Move | JobKind::Delete => SelectionAction::Count,
        };
        let options =
            JobOptions { is_dry_run: true, end_sequence: Some(end_sequence), ..JobOptions::default() };
        let mut job = Box::pin(self.queue.job(self.selection(), action, options)).await?;
        let started = Instant::now();
        let is_partial = loop {
            match job.step().await {
                Ok(true) if started.elapsed() < COUNT_TIME_MAX => {}
                // Who may manage a queue but not browse it gets no forecast.
                Err(Error::Denied { .. }) => break true,
                stepped => break stepped?,
            }
        };
        Ok(SelectionCount {
            count: job.progress().done,
            is_partial,
            forecast: job.progress().clone(),
            warnings: job.warnings(),
        })
    }

    fn explanation(&self, amount: &str, info: &QueueInfo) -> Html {
        let conditions = self.search.describe();
        html! {
            p {
                (self.verb) " " b { (amount) } " of " (name(self.request.name()))
                @match self.kind {
                    JobKind::SendBack => ", each to the queue that it came from.",
                    JobKind::Move if self.selection().parked => ": parked ones, in their order.",
                    JobKind::Move => ", in their order.",
                    JobKind::Redrive => ": parked ones are delivered again, as if for the first time.",
                    JobKind::EndLease => {
                        ": their leases end as if the time had run out, with those behind them in their "
                        "groups, and the lock of their session. That can be a message's last attempt. If a "
                        "consumer is still at work, the message may be processed twice."
                    }
                    JobKind::Delete => " for good.",
                }
                @if self.kind == JobKind::Redrive {
                    " If a deferred one is among them, its program will not find it by its sequence."
                }
                @if info.leased > 0 && self.kind != JobKind::EndLease {
                    " The queue has " (thousands(info.leased))
                    " in flight. They stay, unless they are returned "
                    "before the job reaches them."
                }
            }
            @if !is_blank(&conditions) || !self.sequences.is_empty() {
                ul {
                    (conditions)
                    @if !self.sequences.is_empty() { li { "Sequences: " (listed(&self.sequences)) } }
                }
            }
        }
    }

    fn command(&self) -> ShellCommand {
        let words = match self.kind {
            JobKind::SendBack | JobKind::Move => "queue move",
            JobKind::Redrive => "queue redrive",
            JobKind::EndLease => "queue end-lease",
            JobKind::Delete => "queue delete-messages",
        };
        let command = self.request.command(words).argument(self.request.name());
        let command = self.sequences.iter().fold(command, ShellCommand::argument);
        let command = match self.kind {
            JobKind::SendBack => command.flag("back", true),
            JobKind::Move => command.option(
                "to",
                Some(self.request.params.typed("to")).filter(|to| !to.is_empty()).unwrap_or("NAME"),
            ),
            JobKind::Redrive => command,
            JobKind::EndLease => {
                command.flag("all", self.sequences.is_empty() && !self.search.has_conditions())
            }
            JobKind::Delete => command.flag("all", self.selection() == Selection::default()),
        };
        let needs_parked =
            self.kind != JobKind::Redrive && self.selection().parked && self.search.state.2.is_none();
        let rate = self.rate().ok().flatten().map(|rate| rate.to_string());
        self.search
            .add_to_command(command)
            .flag("parked", needs_parked)
            .option("rate", rate.unwrap_or_default())
    }

    /// The list of the messages that it is about.
    fn list(&self) -> Link {
        self.search.add_to_link(self.request.link_to("messages", self.request.name()))
    }
}
