//! `phalanx topic offsets`, `trim` and `latest`: a topic as a log of records.

use bytes::Bytes;
use phalanx_client::{Client, Error, FetchedMessage, LogBounds, TopicLog};
use serde_json::{Map, Value, json};

use super::partitioned::PartitionedTopic;
use crate::args::OutputFormat;
use crate::command::queue::confirm;
use crate::terminal::messages::print;
use crate::terminal::output::{self, Failure, Outcome, pairs, show, table};

/// Runs `phalanx topic offsets`.
pub async fn offsets(client: &Client, name: &str, since_ms: Option<u64>, output: OutputFormat) -> Outcome {
    let Some(topic) = find_partitioned(client, name).await? else {
        let (json, lines) = describe(&client.log(name), since_ms).await?;
        return show(output, &json, || pairs(&lines));
    };
    let mut partitions = Vec::new();
    let mut head = Vec::new();
    let mut rows = Vec::new();
    for (partition, log) in topic.partitions {
        let (mut json, mut lines) = describe(&client.log(log), since_ms).await?;
        json["partition"] = json!(partition);
        partitions.push(json);
        lines.insert(0, ("partition", partition.to_string()));
        head = lines.iter().map(|(label, _)| *label).collect();
        rows.push(lines.into_iter().map(|(_, cell)| cell).collect());
    }
    show(output, &partitions, || table(&head, rows))
}

/// Looks `name` up as a partitioned topic, unless its shard knows it as a native one. Needs no catalog in
/// that case.
pub(super) async fn find_partitioned(client: &Client, name: &str) -> Result<Option<PartitionedTopic>, Error> {
    PartitionedTopic::find_after(&client.admin(), name, client.log(name).bounds().await.err()).await
}

/// The offsets of one log, as JSON and for people.
async fn describe(
    log: &TopicLog,
    since_ms: Option<u64>,
) -> Result<(Value, Vec<(&'static str, String)>), Error> {
    let found = match since_ms {
        Some(time_ms) => Some(log.find_time(time_ms).await?.map(|found| found.offset)),
        None => None,
    };
    let bounds = log.bounds().await?;
    let mut json = bounds_json(bounds);
    let mut lines = vec![
        ("first offset", bounds.first_offset.to_string()),
        ("end offset", bounds.end_offset.to_string()),
    ];
    if let Some(offset) = found {
        json["found_offset"] = json!(offset);
        lines.push(("first since then", offset.map_or("none".to_owned(), |offset| offset.to_string())));
    }
    Ok((json, lines))
}

/// Runs `phalanx topic trim`.
pub async fn trim(client: &Client, name: &str, before: u64, yes: bool, output: OutputFormat) -> Outcome {
    if let Some(topic) = find_partitioned(client, name).await? {
        return Err(topic.needs_partition("each has its own offsets"));
    }
    confirm(yes, &format!("Drop the records of topic {name} before offset {before}?"))?;
    let bounds = client.log(name).trim(before).await?;
    show(output, &bounds_json(bounds), || format!("the log begins at offset {}", bounds.first_offset))
}

/// Runs `phalanx topic latest`.
pub async fn latest(
    client: &Client,
    name: &str,
    key: String,
    headers: bool,
    output: OutputFormat,
) -> Outcome {
    let topic = find_partitioned(client, name).await?;
    let mut latest: Option<FetchedMessage> = None;
    // Producers choose the partition of a key, and choose another once the topic has more.
    for (_, log) in topic.map_or_else(|| vec![(0, name.to_owned())], |topic| topic.partitions) {
        let found = client.log(log).latest(vec![Bytes::from(key.clone())]).await?.pop().flatten();
        latest = latest.into_iter().chain(found).max_by_key(|one| one.published);
    }
    let FetchedMessage { offset, sequence, published, message, .. } =
        latest.ok_or_else(|| Failure::new(format!("the topic has no message with the key {key}")))?;
    let fields = || {
        let fields = [("offset", offset), ("sequence", sequence), ("enqueued_ms", print::unix_ms(published))];
        fields.into_iter().map(|(name, value)| (name.to_owned(), json!(value))).collect::<Map<_, _>>()
    };
    let mut text = Vec::new();
    print::write(&mut text, &message, output, &fields, &|text, message| {
        print::describe(text, sequence, &[], message, headers);
    })?;
    output::print_bytes(&text, false);
    Ok(())
}

fn bounds_json(bounds: LogBounds) -> Value {
    json!({ "first_offset": bounds.first_offset, "end_offset": bounds.end_offset })
}
