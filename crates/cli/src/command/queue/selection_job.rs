//! `phalanx queue delete-messages`, `redrive` and `move`: act on all messages that match a selection.

use std::time::{Duration, SystemTime};

use phalanx_client::{Admin, MessageState, Selection, SelectionAction, SelectionProgress};
use phalanx_terminal::output::progress;
use phalanx_terminal::output::{Failure, Outcome, messages, show, thousands};
use serde_json::json;

use crate::args::{OutputFormat, SelectionArgs, SelectionJobArgs, StateArg};
use crate::command::queue::confirm;
use crate::command::queue::peek;

/// Converts the arguments to a selection.
pub fn to_selection(args: &SelectionArgs, sequences: &[u64], parked: bool) -> Selection {
    let ago = |ms: Option<u64>| ms.and_then(|ms| SystemTime::now().checked_sub(Duration::from_millis(ms)));
    Selection {
        sequences: sequences.to_vec(),
        group: args.group.clone().into(),
        filter: args.filter.clone(),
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
    admin: &Admin,
    args: &SelectionJobArgs,
    (parked, all, yes): (bool, bool, bool),
    output: OutputFormat,
) -> Outcome {
    let which = to_selection(&args.which, &[], parked);
    if which == Selection::default() && !all {
        if args.sequences.is_empty() {
            return Err(Failure::usage("select messages: sequences, --filter and the like, or --all"));
        }
        if !args.dry_run && args.rate.is_none() {
            return peek::delete_messages(admin, &args.name, &args.sequences, output).await;
        }
    } else if !args.dry_run {
        confirm(yes, &format!("Delete messages of queue {}?", args.name))?;
    }
    let which = to_selection(&args.which, &args.sequences, parked);
    let totals = run(admin, args, which, SelectionAction::Delete, "deleting").await?;
    show_totals(args, &totals, "deleted", output)
}

/// Runs `phalanx queue redrive`.
pub async fn redrive(admin: &Admin, args: &SelectionJobArgs, output: OutputFormat) -> Outcome {
    let which = to_selection(&args.which, &args.sequences, true);
    let totals = run(admin, args, which, SelectionAction::Redrive, "redriving").await?;
    show_totals(args, &totals, "redriven", output)
}

/// Runs `phalanx queue move`. Without `to`, dead letters return to where they came from.
pub async fn move_messages(
    admin: &Admin,
    args: &SelectionJobArgs,
    to: Option<String>,
    parked: bool,
    output: OutputFormat,
) -> Outcome {
    let which = to_selection(&args.which, &args.sequences, parked);
    let action = to.map_or(SelectionAction::MoveBack, SelectionAction::Move);
    let totals = run(admin, args, which, action, "moving").await?;
    show_totals(args, &totals, "moved", output)
}

async fn run(
    admin: &Admin,
    args: &SelectionJobArgs,
    which: Selection,
    action: SelectionAction,
    what: &str,
) -> Result<SelectionProgress, Failure> {
    let action = if args.dry_run { SelectionAction::Count } else { action };
    let mut job = admin.run_on_selection(&args.name, which, action).await?;
    if let Some(rate) = args.rate.filter(|_| !args.dry_run) {
        job = job.rate(rate);
    }
    let bar = progress::bar(None, what);
    let mut totals = SelectionProgress::default();
    while let Some(so_far) = job.next().await? {
        totals = so_far;
        bar.set_position(if args.dry_run { totals.chosen } else { totals.done });
    }
    bar.finish_and_clear();
    Ok(totals)
}

fn show_totals(
    args: &SelectionJobArgs,
    totals: &SelectionProgress,
    done: &str,
    output: OutputFormat,
) -> Outcome {
    let SelectionProgress { chosen, leased, homeless, .. } = *totals;
    let document = json!({
        "queue": args.name,
        "dry_run": args.dry_run,
        "looked_at": totals.looked_at,
        "chosen": chosen,
        done: totals.done,
        "leased": leased,
        "homeless": homeless,
    });
    show(output, &document, || {
        if args.dry_run {
            return format!(
                "{} of queue {} would be {done}; nothing was changed",
                messages(chosen),
                args.name
            );
        }
        let mut text = format!("{} of queue {} {done}", messages(totals.done), args.name);
        if leased > 0 {
            text.push_str(&format!("; {} still in flight, and not {done}", thousands(leased)));
        }
        if homeless > 0 {
            text.push_str(&format!("; {} not moved: their queue is gone", thousands(homeless)));
        }
        text
    })
}
