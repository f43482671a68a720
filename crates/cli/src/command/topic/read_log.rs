//! `phalanx topic read`: prints the log of a topic, page by page.

use std::time::Duration;

use phalanx_client::{Admin, LogMessage};
use phalanx_terminal::messages::print;
use phalanx_terminal::output::{self, Outcome};
use serde_json::{Map, json};

use crate::args::{CommonArgs, OutputFormat, ReadArgs};

/// Messages per request.
const PAGE: u32 = 500;
/// With `--follow`: pause between two requests at the end of the log.
const FOLLOW_PAUSE: Duration = Duration::from_millis(250);

/// Runs `phalanx topic read`.
pub async fn run(admin: &Admin, args: ReadArgs, common: &CommonArgs) -> Outcome {
    let output_format = if args.json { OutputFormat::Json } else { common.output };
    let (mut from, mut left) = (args.from, args.count.unwrap_or(u64::MAX));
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
