//! `phalanx books`: where the messages of a queue, topic, subscription or gateway's object went.

use std::time::SystemTime;

use phalanx_client::{Books, BooksQuery, Client, EndCount, Error, UnroutedSource, unix_ms};
use phalanx_gateway::objects::Section;
use phalanx_gateway::publish::UNROUTED_TOPIC;
use phalanx_host::PROTOCOLS;
use phalanx_operator::books::{
    ObjectBooks, UPPER_BOUND_NOTE, discard_reasons, explanation, label, last_discard, scope, shown_name,
    stored_names,
};
use serde_json::{Map, Value, json};

use super::queue::stats::{rate, with_upgrade_hint};
use super::{connect, object};
use crate::args::{BooksArgs, CommonArgs, OutputFormat};
use crate::terminal::output::{
    Failure, Outcome, duration, millis, note, show, table, table_of_lists, thousands,
};

/// Width of the bar that stands for all accepted messages, in characters.
const BAR_WIDTH: f64 = 20.0;
const SECTIONS: [Section; 5] =
    [Section::Queues, Section::Topics, Section::Subscriptions, Section::ConsumerGroups, Section::Routing];

/// Runs `phalanx books`.
pub async fn run(args: BooksArgs, common: &CommonArgs) -> Outcome {
    let client = connect(common).await?;
    let Some(name) = args.name else { return list(&client, args.count, common.output).await };
    let all = Box::pin(read(&client, &name)).await?;
    let shown = all.current.as_ref().or(all.deleted.as_ref());
    let mut json = books_json(&name, shown.unwrap_or(&Books::default()));
    let predecessor = all.deleted.as_ref().filter(|_| all.current.is_some());
    json["unrouted"] = shown.iter().flat_map(|books| &books.unrouted).map(unrouted_json).collect();
    json["predecessor"] = predecessor.map_or(Value::Null, |books| books_json(&name, books));
    show(common.output, &json, || {
        all.current.iter().chain(&all.deleted).map(books_text).collect::<Vec<_>>().join("\n\n")
    })?;
    fail_if_partial(all.is_partial)
}

async fn read(client: &Client, name: &str) -> Result<ObjectBooks, Failure> {
    // Accept the display name that lists show.
    let name = if name == shown_name(UNROUTED_TOPIC) { UNROUTED_TOPIC } else { name };
    let native = ObjectBooks::of_name(&client.admin(), name).await;
    // A gateway's object may have the name of something that was deleted.
    let error = match &native {
        Ok(books) if books.current.is_some() => return Ok(books.clone()),
        Ok(_) => Error::QueueNotFound { message: String::new() },
        Err(error) => error.clone(),
    };
    let Some(detail) = object::instead_of_native(client, &SECTIONS, name, &error).await? else {
        return native.map_err(with_upgrade_hint);
    };
    let id = &detail.object.id;
    let kind = PROTOCOLS.named(&id.protocol).and_then(|protocol| protocol.kind(&id.kind));
    let section = kind.map_or(Section::Other, |kind| kind.section);
    if stored_names(section, &detail.object).is_empty() {
        return Err(Failure::new(format!("the {} {name} has no messages of its own", id.kind)));
    }
    if let Some(scope) = scope(section) {
        note(scope);
    }
    let admin = client.in_namespace(&id.namespace).admin();
    ObjectBooks::of_object(&admin, section, &detail.object).await.map_err(with_upgrade_hint)
}

async fn list(client: &Client, count: u32, output: OutputFormat) -> Outcome {
    let mut query = BooksQuery::default();
    query.limit = count;
    let page = client.admin().list_books(&query).await.map_err(with_upgrade_hint)?;
    let json = json!({
        "books": page.books.iter().map(|books| books_json(&books.name, books)).collect::<Vec<_>>(),
        "matching": page.matching,
        "totals": books_json("", &page.totals),
        "missing_shards": page.missing_shards,
    });
    show(output, &json, || {
        let head = ["name", "accepted", "settled", "here", "unread", "discarded", "last discard"];
        let rows = table(&head, page.books.iter().map(list_row).collect());
        let all = thousands(page.matching);
        format!("{rows}\n{} of {all}. In the namespace: {}", page.books.len(), equation(&page.totals))
    })?;
    fail_if_partial(!page.missing_shards.is_empty())
}

/// Fails if counts are missing, so that a script cannot mistake them for complete.
fn fail_if_partial(is_partial: bool) -> Outcome {
    if is_partial {
        return Err(Failure::new(
            "some counts could not be read (`phalanx cluster status` shows the leaders)",
        ));
    }
    Ok(())
}

fn list_row(books: &Books) -> Vec<String> {
    vec![
        format!("{}{}", shown_name(&books.name), if books.deleted_at.is_some() { " (deleted)" } else { "" }),
        thousands(books.accepted),
        thousands(books.settled),
        thousands(books.here),
        thousands(books.unread),
        discard_reasons(books),
        last_discard(books).map(ago).unwrap_or_default(),
    ]
}

fn equation(books: &Books) -> String {
    let [accepted, settled, here, unread] =
        [books.accepted, books.settled, books.here, books.unread].map(thousands);
    let sum = format!("{accepted} accepted = {settled} settled + {here} still here + {unread} ended unread");
    let sum = if books.is_upper_bound { format!("{sum}\n{UPPER_BOUND_NOTE}") } else { sum };
    match books.since {
        Some(since) => format!("{sum}\nWhat ended without an ack until {} is in no count.", ago(since)),
        None => sum,
    }
}

fn books_text(books: &Books) -> String {
    let bar =
        |count: u64| "█".repeat((BAR_WIDTH * count as f64 / books.accepted.max(1) as f64).ceil() as usize);
    let row = |end: &EndCount| {
        vec![
            label(end.reason).to_owned(),
            thousands(end.count),
            bar(end.count),
            if end.recent > 0 { rate(end.per_second * 60.0) } else { String::new() },
            end.last_at.map(ago).unwrap_or_default(),
            explanation(end.reason).to_owned(),
        ]
    };
    let mut rows: Vec<Vec<String>> =
        books.ends.iter().filter(|end| !end.reason.is_unread()).map(row).collect();
    rows.push(vec!["still here".to_owned(), thousands(books.here), bar(books.here)]);
    rows.extend(books.ends.iter().filter(|end| end.reason.is_unread()).map(row));
    let deleted = books.deleted_at.map(|at| format!("Deleted {}: ", ago(at))).unwrap_or_default();
    let head = ["where", "messages", "share", "a minute", "last", "why"];
    let text = format!("{deleted}{}\n{}", equation(books), table(&head, rows));
    if books.unrouted.is_empty() {
        return text;
    }
    let head = ["sent to", "without a route", "last routing keys", "sender", "when"];
    format!("{text}\n{}", table_of_lists(&head, books.unrouted.iter().map(unrouted_row).collect()))
}

fn unrouted_row(source: &UnroutedSource) -> Vec<Vec<String>> {
    let name = if source.name.is_empty() { "this topic" } else { &source.name };
    let examples = || source.examples.iter();
    vec![
        vec![name.to_owned()],
        vec![thousands(source.count)],
        examples().map(|example| example.routing_key.clone()).collect(),
        examples().map(|example| example.sender.clone()).collect(),
        examples().map(|example| ago(example.sent_at)).collect(),
    ]
}

fn unrouted_json(source: &UnroutedSource) -> Value {
    let examples = source.examples.iter().map(|example| {
        json!({
            "routing_key": example.routing_key,
            "sender": example.sender,
            "sent_ms": unix_ms(example.sent_at),
        })
    });
    json!({
        "name": source.name,
        "count": source.count,
        "examples": examples.collect::<Vec<_>>(),
    })
}

fn ago(time: SystemTime) -> String {
    format!("{} ago", duration(millis(time.elapsed().unwrap_or_default())))
}

fn books_json(name: &str, books: &Books) -> Value {
    let end_json = |end: &EndCount| {
        let json = json!({
            "count": end.count,
            "is_unread": end.reason.is_unread(),
            "is_discard": end.reason.is_discard(),
            "recent": end.last_at.and(Some(end.recent)),
            "per_s": end.last_at.and(Some(end.per_second)),
            "last_ms": end.last_at.map(unix_ms),
        });
        (end.reason.name().to_owned(), json)
    };
    let ends: Map<String, Value> = books.ends.iter().map(end_json).collect();
    json!({
        "name": name,
        "is_topic": books.is_topic,
        "accepted": books.accepted,
        "settled": books.settled,
        "here": books.here,
        "unread": books.unread,
        "discarded": books.discarded,
        "ends": ends,
        "is_upper_bound": books.is_upper_bound,
        "since_ms": books.since.map(unix_ms),
        "deleted_ms": books.deleted_at.map(unix_ms),
    })
}
