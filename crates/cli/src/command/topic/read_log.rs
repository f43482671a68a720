//! `phalanx topic read`: prints the log of a topic, page by page.

use std::time::Duration;

use phalanx_client::{Admin, Client, LogMessage};
use serde_json::{Map, json};

use super::offsets::find_partitioned;
use super::partitioned::{PartitionedTopic, split_name};
use crate::args::{CommonArgs, OutputFormat, ReadArgs};
use crate::terminal::messages::partitions::{self, LogCursor, RecordFormat};
use crate::terminal::messages::print;
use crate::terminal::output::{self, Failure, Outcome};

/// Messages per request.
const PAGE: u32 = 500;
/// With `--follow`: pause between two requests at the end of the log.
const FOLLOW_PAUSE: Duration = Duration::from_millis(250);

/// Runs `phalanx topic read`.
pub async fn run(client: &Client, args: ReadArgs, common: &CommonArgs) -> Outcome {
    let output_format = if args.json { OutputFormat::Json } else { common.output };
    let whole = find_partitioned(client, &args.name).await?;
    let logs = match &whole {
        Some(topic) if args.from > 0 => {
            return Err(Failure::new(format!("{topic}: start with --offset or --since")));
        }
        Some(topic) => topic.partitions.iter().map(|(number, log)| (Some(*number), log.clone())).collect(),
        None => {
            let partition = partition_number(&client.admin(), &args.name).await;
            if args.from > 0 || partition.is_none() && args.offset.or(args.since).is_none() {
                return by_sequence(&client.admin(), args, output_format).await;
            }
            vec![(partition, args.name)]
        }
    };
    let mut cursors = Vec::new();
    for (partition, name) in logs {
        let log = client.log(name);
        let end_offset = log.bounds().await?.end_offset;
        let offset = match args.since {
            Some(time_ms) => log.find_time(time_ms).await?.map_or(end_offset, |found| found.offset),
            None => args.offset.unwrap_or(0),
        };
        let end_offset = if args.follow { u64::MAX } else { end_offset };
        cursors.push(LogCursor { log, partition, offset, since_ms: args.since.unwrap_or(0), end_offset });
    }
    let format = RecordFormat { output: output_format, headers: args.headers };
    let mut count = args.count.unwrap_or(u64::MAX);
    let Some(mut whole) = whole.filter(|_| args.follow) else {
        return partitions::read(&mut cursors, &mut count, &format).await;
    };
    let admin = client.admin();
    loop {
        let (number, name) = tokio::select! {
            outcome = partitions::read(&mut cursors, &mut count, &format) => return outcome,
            added = whole.next_partition(&admin) => added,
        };
        let log = client.log(name);
        cursors.push(LogCursor {
            log,
            partition: Some(number),
            offset: 0,
            since_ms: 0,
            end_offset: u64::MAX,
        });
    }
}

pub(super) async fn partition_number(admin: &Admin, name: &str) -> Option<u32> {
    let (whole, number) = split_name(name)?;
    let topic = PartitionedTopic::find(admin, whole).await.ok()??;
    topic.partitions.iter().any(|(_, log)| log == name).then_some(number)
}

async fn by_sequence(admin: &Admin, args: ReadArgs, output_format: OutputFormat) -> Outcome {
    let mut from = args.from;
    let mut left = args.count.unwrap_or(u64::MAX);
    let mut gap_checked = false;
    while left > 0 {
        let count = PAGE.min(u32::try_from(left).unwrap_or(u32::MAX));
        let page = admin.read_log(&args.name, from, count).await?;
        if page.first_sequence > args.from.max(1) && args.from > 0 && !gap_checked {
            output::note(&format!("phalanx: messages before sequence {} are gone", page.first_sequence));
        }
        gap_checked = true;
        left -= page.messages.len() as u64;
        let mut text = Vec::new();
        for message in &page.messages {
            write(&mut text, message, output_format, args.headers)?;
        }
        output::print_bytes(&text, false);
        from = page.next_sequence;
        if !page.more {
            if !args.follow {
                break;
            }
            tokio::time::sleep(FOLLOW_PAUSE).await;
        }
    }
    Ok(())
}

fn write(text: &mut Vec<u8>, logged: &LogMessage, output: OutputFormat, headers: bool) -> Outcome {
    let fields = || {
        let mut fields = Map::new();
        fields.insert("sequence".to_owned(), json!(logged.sequence));
        fields.insert("enqueued_ms".to_owned(), json!(print::unix_ms(logged.published)));
        fields
    };
    print::write(text, &logged.message, output, &fields, &|text, message| {
        print::describe(text, logged.sequence, &[], message, headers);
    })
}
