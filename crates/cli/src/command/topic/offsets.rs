//! `phalanx topic offsets`, `trim` and `latest`: a topic as a log of records.

use bytes::Bytes;
use phalanx_client::{FetchedMessage, LogBounds, TopicLog};
use phalanx_terminal::messages::print;
use phalanx_terminal::output::{self, Failure, Outcome, pairs, show};
use serde_json::{Map, Value, json};

use crate::args::OutputFormat;

/// Runs `phalanx topic offsets`.
pub async fn offsets(log: &TopicLog, since_ms: Option<u64>, output: OutputFormat) -> Outcome {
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
    show(output, &json, || pairs(&lines))
}

/// Runs `phalanx topic trim`.
pub async fn trim(log: &TopicLog, before: u64, output: OutputFormat) -> Outcome {
    let bounds = log.trim(before).await?;
    show(output, &bounds_json(bounds), || format!("the log begins at offset {}", bounds.first_offset))
}

/// Runs `phalanx topic latest`.
pub async fn latest(log: &TopicLog, key: String, headers: bool, output: OutputFormat) -> Outcome {
    let latest = log.latest(vec![Bytes::from(key.clone())]).await?.pop().flatten();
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
