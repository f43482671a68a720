//! `phalanx topic search`: finds or exports messages of a log, one partition after the other.

use std::time::Duration;

use phalanx_client::Client;
use phalanx_host::PROTOCOLS;
use phalanx_operator::messages::export::ExportFormat;
use phalanx_operator::messages::{LogSearch, MessageReader};
use tokio::time::Instant;

use crate::args::{LogSearchArgs, OutputFormat};
use crate::terminal::messages::print;
use crate::terminal::output::{self, Outcome};

const PAGE_MESSAGES: usize = 10_000;
/// What was found is printed at least this often.
const PAGE_TIME: Duration = Duration::from_secs(1);

/// Runs `phalanx topic search`.
pub async fn run(client: &Client, args: LogSearchArgs, output: OutputFormat) -> Outcome {
    let search = LogSearch {
        filter: args.filter.unwrap_or_default(),
        body_contains: args.body_contains.unwrap_or_default(),
        key: args.key.unwrap_or_default(),
    };
    let format = args
        .format
        .map(ExportFormat::from)
        .or((output == OutputFormat::Json).then_some(ExportFormat::JsonLines));
    let mut text = format.map(ExportFormat::head).unwrap_or_default().to_vec();
    let count_max = args.count.unwrap_or(usize::MAX);
    let mut left = count_max;
    let reader = MessageReader::new(client, PROTOCOLS);
    for name in reader.stored_topics(client, "", &args.name).await? {
        let topic = reader.topic(client, &name).await?;
        let mut next = Some(0);
        while let Some(from) = next.filter(|_| left > 0) {
            let page =
                topic.search(&search, from, left.min(PAGE_MESSAGES), Instant::now() + PAGE_TIME).await?;
            for entry in &page.entries {
                let row = topic.export_row(entry);
                match format {
                    Some(format) => format.write(&mut text, &row),
                    None if output == OutputFormat::Raw => {
                        text.extend([&entry.message.body[..], b"\n"].concat())
                    }
                    None => {
                        let mut message = entry.message.clone();
                        let notes = topic.partition().map(|partition| {
                            let key = std::mem::take(&mut message.group);
                            let key = if key.is_empty() { "-".into() } else { String::from_utf8_lossy(&key) };
                            format!("partition {partition}  key {key}")
                        });
                        print::describe_viewed(
                            &mut text,
                            entry.position,
                            notes.as_slice(),
                            &message,
                            &row.view,
                            args.headers,
                        );
                        text.push(b'\n');
                    }
                }
                print::flush_if_large(&mut text);
            }
            output::print_bytes(&std::mem::take(&mut text), false);
            left -= page.entries.len();
            next = page.next;
        }
    }
    if left == count_max && format.is_none() {
        output::note("no messages");
    }
    Ok(())
}
