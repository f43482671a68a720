//! `phalanx queue peek` and `groups`: read a queue without changing it.

use std::time::SystemTime;

use phalanx_client::{
    Admin, Client, Holder, Message, OrderingGroup, ParkedReason, PastDelivery, Peek, PeekState, Peeked,
    ReturnReason,
};
use phalanx_formats::escape::{escape, escape_line};
use phalanx_operator::messages::{InspectedQueue, MessageView, export};
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::args::{GroupOrder, GroupsArgs, OutputFormat, PeekArgs};
use crate::command::queue::selection_job;
use crate::terminal::messages::print;
use crate::terminal::output::{self, Failure, Outcome, duration, messages, millis, show, table, thousands};

/// Messages per request.
const PAGE: u64 = 1_000;
/// Maximum number of groups that are read in order to sort them.
const GROUPS_MAX: usize = 1_000_000;

/// Runs `phalanx queue peek`.
pub async fn peek(client: &Client, args: &PeekArgs, output: OutputFormat) -> Outcome {
    let queue = selection_job::inspect(client, &args.name).await?;
    if args.delayed {
        return delayed(&client.admin(), &queue, args, output).await;
    }
    let mut left = args.count;
    let mut next = Some(args.from);
    while let Some(from_sequence) = next.filter(|_| left > 0) {
        let max_messages = u32::try_from(left.min(PAGE)).unwrap_or(u32::MAX);
        let selection = selection_job::to_selection(&args.selection, &args.sequence, args.parked);
        let newest_first = args.newest_first;
        let body_bytes_max = args.body_bytes;
        let peek = Peek { from_sequence, max_messages, newest_first, body_bytes_max, ..selection.into() };
        let page = queue.peek(peek).await?;
        let mut text = Vec::new();
        for message in &page.messages {
            write_message(&mut text, message, &queue.view(message), args, output)?;
        }
        output::print_bytes(&text, false);
        left -= (page.messages.len() as u64).min(left);
        next = page.next_sequence;
    }
    if output == OutputFormat::Table {
        match next {
            _ if left == args.count => output::note("no messages"),
            Some(next) => output::note(&format!("more from sequence {next} on (--from {next})")),
            None => {}
        }
    }
    Ok(())
}

/// Prints delayed messages, the next due first.
async fn delayed(admin: &Admin, queue: &InspectedQueue, args: &PeekArgs, output: OutputFormat) -> Outcome {
    let mut left = args.count;
    let mut token = None;
    loop {
        let page_size = u32::try_from(left.min(PAGE)).unwrap_or(u32::MAX);
        let (mut page, next) = admin.delayed_page(&args.name, page_size, token).await?;
        let mut text = Vec::new();
        for message in &mut page {
            message.message.body.truncate(args.body_bytes.map_or(usize::MAX, |bytes| bytes as usize));
            write_message(&mut text, message, &queue.view(message), args, output)?;
        }
        output::print_bytes(&text, false);
        left -= (page.len() as u64).min(left);
        if left == 0 || next.is_none() {
            if output == OutputFormat::Table && left == args.count {
                output::note("no delayed messages");
            }
            return Ok(());
        }
        token = next;
    }
}

/// The hint that is printed when a message was skipped because it is in flight.
pub const END_LEASE_HINT: &str = "phalanx: `phalanx queue end-lease` frees a message in flight";

/// Runs `phalanx queue delete-messages`.
pub async fn delete_messages(admin: &Admin, name: &str, sequences: &[u64], output: OutputFormat) -> Outcome {
    let deleted = admin.delete_messages(name, sequences).await?;
    if !deleted.leased.is_empty() {
        output::note(END_LEASE_HINT);
    }
    let document = json!({ "queue": name, "removed": deleted.removed, "leased": deleted.leased });
    show(output, &document, || {
        let mut text = format!("{} deleted from queue {name}", messages(deleted.removed.len() as u64));
        if !deleted.leased.is_empty() {
            text.push_str(&format!(
                "; {} still in flight, and not deleted",
                thousands(deleted.leased.len() as u64)
            ));
        }
        let known = deleted.removed.len() + deleted.leased.len();
        if known < sequences.len() {
            text.push_str(&format!("; {} not found", thousands((sequences.len() - known) as u64)));
        }
        text
    })
}

fn write_message(
    text: &mut Vec<u8>,
    peeked: &Peeked,
    view: &MessageView,
    args: &PeekArgs,
    output: OutputFormat,
) -> Outcome {
    print::flush_if_large(text);
    let describe = |text: &mut Vec<u8>, message: &Message| {
        let mut notes = vec![state_text(&peeked.state)];
        notes.extend(peeked.parked.and_then(parked_text).map(str::to_owned));
        if peeked.attempts > 0 {
            notes.push(format!("attempts {}", peeked.attempts));
        }
        if peeked.unproven_attempts > 0 {
            notes.push(format!("unproven attempts {}", peeked.unproven_attempts));
        }
        if let Some(left) = peeked.ttl_left {
            notes.push(format!("expires in {}", duration(millis(left))));
        }
        let shown_bytes = peeked.message.body.len() as u64;
        if shown_bytes < peeked.body_len {
            notes.push(format!("{} of {} bytes", thousands(shown_bytes), thousands(peeked.body_len)));
        }
        print::describe_viewed(text, peeked.sequence, &notes, message, view, args.headers);
        if args.history {
            peeked.past.iter().for_each(|past| text.extend(past_text(past, peeked.enqueued).bytes()));
        }
    };
    let fields = || {
        let mut fields = peeked_fields(peeked);
        export::add_view(&mut fields, &peeked.message, view);
        // `send --json` rejects this field, so that possibly truncated bodies are not resent by mistake.
        fields.extend(args.body_bytes.map(|_| ("body_bytes".to_owned(), json!(peeked.body_len))));
        fields
    };
    print::write(text, &peeked.message, output, &fields, &describe)
}

/// Describes a past delivery of a message that was sent at `enqueued`.
fn past_text(past: &PastDelivery, enqueued: SystemTime) -> String {
    let between = |from, until: SystemTime| duration(millis(until.duration_since(from).unwrap_or_default()));
    let waited = between(enqueued, past.delivered);
    let kept = between(past.delivered, past.ended);
    let who = holder_text(&past.holder);
    let why = reason_text(past.returned);
    format!("\n    {waited} after it was sent: {} had it for {kept}, {why}", escape_line(&who))
}

fn state_text(state: &PeekState) -> String {
    match state {
        PeekState::Ready => "ready".to_owned(),
        PeekState::Parked => "parked".to_owned(),
        PeekState::Leaving => "leaving".to_owned(),
        PeekState::Delayed { left } => format!("delayed {}", duration(millis(*left))),
        PeekState::Leased { holder, left, .. } => {
            let who = holder.as_ref().map(holder_text).unwrap_or_default();
            format!("leased {} {who}", duration(millis(*left)))
        }
        PeekState::Other => "unknown".to_owned(),
    }
}

fn peeked_fields(peeked: &Peeked) -> Map<String, Value> {
    let mut object = Map::new();
    object.insert("sequence".to_owned(), json!(peeked.sequence));
    object.insert("enqueued_ms".to_owned(), json!(print::unix_ms(peeked.enqueued)));
    object.insert("attempts".to_owned(), json!(peeked.attempts));
    object.insert("unproven_attempts".to_owned(), json!(peeked.unproven_attempts));
    object.insert("parked_reason".to_owned(), json!(peeked.parked.and_then(parked_text)));
    object.insert("returned".to_owned(), json!(peeked.returned.map(reason_text)));
    let past = |past: &PastDelivery| {
        json!({
            "holder": HolderJson::of(&past.holder),
            "delivered_ms": print::unix_ms(past.delivered),
            "ended_ms": print::unix_ms(past.ended),
            "returned": reason_text(past.returned),
        })
    };
    object.insert("past".to_owned(), peeked.past.iter().map(past).collect());
    let (state, left, token, holder) = match &peeked.state {
        PeekState::Ready => ("ready", None, None, None),
        PeekState::Parked => ("parked", None, None, None),
        PeekState::Leaving => ("leaving", None, None, None),
        PeekState::Delayed { left } => ("delayed", Some(left), None, None),
        PeekState::Leased { token, holder, left } => ("leased", Some(left), Some(token), holder.as_ref()),
        PeekState::Other => ("unknown", None, None, None),
    };
    object.insert("state".to_owned(), json!(state));
    object.insert("left_ms".to_owned(), json!(left.map(|left| millis(*left))));
    object.insert("ttl_left_ms".to_owned(), json!(peeked.ttl_left.map(millis)));
    object.insert("token".to_owned(), json!(token));
    object.insert("holder".to_owned(), json!(holder.map(HolderJson::of)));
    object
}

/// `None`: the reason is unknown.
fn parked_text(reason: ParkedReason) -> Option<&'static str> {
    match reason {
        ParkedReason::MaxDeliveries => Some("max-deliveries"),
        ParkedReason::Deferred => Some("deferred"),
        ParkedReason::TargetDeleted => Some("target-deleted"),
        ParkedReason::DeadLetterCycle => Some("dead-letter-cycle"),
        ParkedReason::Failed => Some("failed"),
        ParkedReason::Damaged => Some("damaged"),
        _ => None,
    }
}

fn reason_text(reason: ReturnReason) -> &'static str {
    match reason {
        ReturnReason::Nacked => "nacked",
        ReturnReason::Expired => "expired",
        ReturnReason::ConsumerLost => "consumer-lost",
        ReturnReason::GroupReturned => "group-returned",
        ReturnReason::ConsumerClosed => "consumer-closed",
        // Unspecified, or unknown to this version.
        _ => "unspecified",
    }
}

#[derive(Serialize)]
struct HolderJson {
    consumer_id: Option<String>,
    name: String,
}

impl HolderJson {
    fn of(holder: &Holder) -> Self {
        Self { consumer_id: holder.consumer_id.map(|id| id.to_string()), name: holder.name.clone() }
    }
}

fn holder_text(holder: &Holder) -> String {
    match (&holder.name, holder.consumer_id) {
        (name, _) if !name.is_empty() => name.clone(),
        (_, Some(id)) => id.to_string(),
        (_, None) => "?".to_owned(),
    }
}

/// Runs `phalanx queue groups`.
pub async fn groups(admin: &Admin, args: &GroupsArgs, output: OutputFormat) -> Outcome {
    let (groups, all) = find_groups(admin, args).await?;
    let rows: Vec<Value> = groups.iter().map(group_json).collect();
    let document = json!({ "queue": args.name, "groups_total": all, "groups": rows });
    show(output, &document, || {
        if groups.is_empty() {
            return "no groups with messages".to_owned();
        }
        let row = |group: &OrderingGroup| {
            let key =
                if group.key.is_empty() { "(the whole queue)".into() } else { escape(&group.key, false) };
            vec![
                key,
                thousands(group.messages),
                thousands(group.leased),
                duration(millis(group.oldest_age)),
                group.holder.as_ref().map(holder_text).unwrap_or_default(),
            ]
        };
        let shown =
            table(&["group", "messages", "leased", "oldest", "holder"], groups.iter().map(row).collect());
        if all > groups.len() {
            return format!(
                "{shown}\n{} of {} groups",
                thousands(groups.len() as u64),
                thousands(all as u64)
            );
        }
        shown
    })
}

/// The groups to show, and how many the queue has.
async fn find_groups(admin: &Admin, args: &GroupsArgs) -> Result<(Vec<OrderingGroup>, usize), Failure> {
    if args.oldest {
        let groups = admin.oldest_groups(&args.name, args.count).await?;
        let info = admin.queue_info(&args.name).await?;
        // A strict queue is one group, however many keys it has.
        let keys = if info.queue.settings.strict { 0 } else { info.groups as usize };
        let all = keys.max(groups.len());
        return Ok((groups, all));
    }
    let mut groups = admin.groups(&args.name, GROUPS_MAX).await?;
    let all = groups.len();
    match args.sort {
        GroupOrder::Backlog => groups.sort_by_key(|group| std::cmp::Reverse(group.messages)),
        GroupOrder::Age => groups.sort_by_key(|group| std::cmp::Reverse(group.oldest_age)),
        GroupOrder::Key => groups.sort_by(|one, other| one.key.cmp(&other.key)),
    }
    groups.truncate(args.count as usize);
    Ok((groups, all))
}

fn group_json(group: &OrderingGroup) -> Value {
    let mut object = Map::new();
    print::text_or_base64(&mut object, "key", &group.key);
    object.insert("messages".to_owned(), json!(group.messages));
    object.insert("leased".to_owned(), json!(group.leased));
    object.insert(
        "first_sequence".to_owned(),
        json!((group.first_sequence != 0).then_some(group.first_sequence)),
    );
    object.insert("oldest_age_ms".to_owned(), json!(millis(group.oldest_age)));
    object.insert("holder".to_owned(), json!(group.holder.as_ref().map(HolderJson::of)));
    Value::Object(object)
}
