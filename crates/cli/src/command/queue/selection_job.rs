//! `phalanx queue delete-messages`, `redrive`, `end-lease` and `move`: act on the messages of a selection.

use std::time::{Duration, SystemTime};

use phalanx_client::{Client, MessageState, Peek, Peeked, Selection, SelectionAction};
use phalanx_formats::escape::escape_line;
use phalanx_operator::messages::{InspectedQueue, JobOptions, JobProgress, MessageReader, filter};
use serde_json::json;

use crate::args::{OutputFormat, SelectionArgs, SelectionJobArgs, StateArg};
use crate::command::queue::confirm;
use crate::command::queue::peek;
use crate::terminal::output::progress;
use crate::terminal::output::{Failure, Outcome, messages, note, show, thousands};

const PAGE_MESSAGES: u32 = 1_000;

/// Opens a queue for inspection, with filters that understand the properties of all protocols.
pub async fn inspect(client: &Client, name: &str) -> Result<InspectedQueue, Failure> {
    Ok(Box::pin(MessageReader::new(client, phalanx_host::PROTOCOLS).queue(client, name)).await?)
}

/// Visits the selected messages that are there now, in order.
pub async fn for_each(queue: &InspectedQueue, peek: Peek, mut visit: impl FnMut(&Peeked)) -> Outcome {
    let end = queue.end_sequence().await?;
    let mut next = Some(0);
    while let Some(from_sequence) = next.filter(|next| *next < end) {
        let page = queue.peek(Peek { from_sequence, max_messages: PAGE_MESSAGES, ..peek.clone() }).await?;
        page.messages.iter().filter(|peeked| peeked.sequence < end).for_each(&mut visit);
        next = page.next_sequence;
    }
    Ok(())
}

/// Converts the arguments to a selection.
pub fn to_selection(args: &SelectionArgs, sequences: &[u64], parked: bool) -> Selection {
    let ago = |ms: Option<u64>| ms.and_then(|ms| SystemTime::now().checked_sub(Duration::from_millis(ms)));
    Selection {
        sequences: sequences.to_vec(),
        group: args.group.clone().into(),
        filter: match &args.reason {
            Some(reason) => filter::and_equals(&args.filter, filter::REASON, reason),
            None => args.filter.clone(),
        },
        body_prefix: args.body_prefix.clone().into(),
        sent_from: ago(args.newer),
        sent_until: ago(args.older),
        parked,
        body_contains: args.body_contains.clone().into(),
        state: args.state.map(|state| match state {
            StateArg::Ready => MessageState::Ready,
            StateArg::Delayed => MessageState::Delayed,
            StateArg::Leased => MessageState::Leased,
            StateArg::Parked => MessageState::Parked,
        }),
    }
}

/// Runs `phalanx queue delete-messages`.
pub async fn delete(
    client: &Client,
    args: &SelectionJobArgs,
    (parked, all, yes): (bool, bool, bool),
    output: OutputFormat,
) -> Outcome {
    let selection = to_selection(&args.selection, &[], parked);
    if selection == Selection::default() && !all {
        if args.sequences.is_empty() {
            return Err(Failure::usage(
                "select messages: give sequences, an option such as --filter, or --all",
            ));
        }
        if !args.dry_run && args.rate.is_none() {
            return peek::delete_messages(&client.admin(), &args.name, &args.sequences, output).await;
        }
    } else if !args.dry_run {
        confirm(yes, &format!("Delete messages of queue {}?", args.name))?;
    }
    let selection = to_selection(&args.selection, &args.sequences, parked);
    let totals = run(client, args, selection, SelectionAction::Delete, "deleting", false).await?;
    show_totals(args, &totals, "deleted", output)
}

/// Runs `phalanx queue redrive`.
pub async fn redrive(
    client: &Client,
    args: &SelectionJobArgs,
    includes_deferred: bool,
    output: OutputFormat,
) -> Outcome {
    let selection = to_selection(&args.selection, &args.sequences, true);
    let totals =
        run(client, args, selection, SelectionAction::Redrive, "redriving", includes_deferred).await?;
    show_totals(args, &totals, "redriven", output)
}

/// Runs `phalanx queue end-lease`.
pub async fn end_lease(client: &Client, args: &SelectionJobArgs, all: bool, output: OutputFormat) -> Outcome {
    let selection = to_selection(&args.selection, &args.sequences, false);
    if selection == Selection::default() && !all {
        return Err(Failure::usage("select messages: give sequences, an option such as --group, or --all"));
    }
    let totals = run(client, args, selection, SelectionAction::EndLease, "freeing", false).await?;
    show_totals(args, &totals, "freed", output)
}

/// Runs `phalanx queue move`. Without `to`, dead letters return to where they came from.
pub async fn move_messages(
    client: &Client,
    args: &SelectionJobArgs,
    to: Option<String>,
    parked: bool,
    output: OutputFormat,
) -> Outcome {
    let selection = to_selection(&args.selection, &args.sequences, parked);
    let action = to.map_or(SelectionAction::MoveBack, SelectionAction::Move);
    let totals = run(client, args, selection, action, "moving", false).await?;
    show_totals(args, &totals, "moved", output)
}

async fn run(
    client: &Client,
    args: &SelectionJobArgs,
    selection: Selection,
    action: SelectionAction,
    what: &str,
    includes_deferred: bool,
) -> Result<JobProgress, Failure> {
    let options =
        JobOptions { is_dry_run: args.dry_run, rate: args.rate, includes_deferred, ..JobOptions::default() };
    let ends_leases = action == SelectionAction::EndLease;
    let names_parked = selection.parked;
    let mut job = Box::pin(inspect(client, &args.name).await?.job(selection, action, options)).await?;
    let bar = progress::bar(None, what);
    while job.step().await? {
        bar.set_position(job.progress().done);
    }
    bar.finish_and_clear();
    if job.takes_only_parked() && !names_parked {
        note("phalanx: of a subscription, only parked messages are taken, unless --state names others");
    }
    if job.progress().leased > 0 && !ends_leases {
        note(peek::END_LEASE_HINT);
    }
    for warning in job.warnings() {
        note(&format!("phalanx: {}", escape_line(&warning)));
    }
    Ok(job.progress().clone())
}

/// Prints the totals of a job. A dry run exits with the status that the real run would have.
fn show_totals(args: &SelectionJobArgs, totals: &JobProgress, done: &str, output: OutputFormat) -> Outcome {
    let refused: Vec<_> =
        totals.refused.iter().map(|(why, count)| json!({ "reason": why, "messages": count })).collect();
    let targets: Vec<_> =
        totals.targets.iter().map(|(name, count)| json!({ "queue": name, "messages": count })).collect();
    let document = json!({
        "queue": args.name,
        "dry_run": args.dry_run,
        "looked_at": totals.looked_at,
        "chosen": totals.chosen,
        done: if args.dry_run { 0 } else { totals.done },
        "expected": args.dry_run.then_some(totals.done),
        "leased": totals.leased,
        "leaving": totals.leaving,
        "homeless": totals.refused_count(),
        "refused": refused,
        "targets": targets,
    });
    show(output, &document, || {
        let mut text = format!("{} of queue {} ", messages(totals.done), args.name);
        text.push_str(&if args.dry_run {
            format!("would be {done}; nothing was changed")
        } else {
            done.to_owned()
        });
        if totals.leased > 0 {
            text.push_str(&format!("; {} still in flight, and not {done}", thousands(totals.leased)));
        }
        if totals.leaving > 0 {
            text.push_str(&format!("; {} leaving already", thousands(totals.leaving)));
        }
        for (target, count) in &totals.targets {
            text.push_str(&format!("\n  {} to {}", thousands(*count), escape_line(target)));
        }
        for (why, count) in &totals.refused {
            text.push_str(&format!("\n  {} not {done}: {}", thousands(*count), escape_line(why)));
        }
        text
    })?;
    match totals.refused.keys().next().filter(|_| totals.is_failure()) {
        Some(why) => Err(Failure::new(format!("nothing can be {done}: {}", escape_line(why)))),
        None => Ok(()),
    }
}
