//! `phalanx queue export`: prints a selection as JSON lines or CSV.

use phalanx_client::Client;
use phalanx_operator::messages::export::ExportFormat;

use super::selection_job::{for_each, inspect, to_selection};
use crate::args::{MessageExportArgs, MessageFormatArg};
use crate::terminal::messages::print;
use crate::terminal::output::{self, Outcome};

/// Runs `phalanx queue export`.
pub async fn run(client: &Client, args: &MessageExportArgs) -> Outcome {
    let queue = inspect(client, &args.name).await?;
    output::restrict_redirected_output();
    let format = ExportFormat::from(args.format);
    let mut text = format.head().to_vec();
    for_each(&queue, to_selection(&args.selection, &args.sequences, false).into(), |peeked| {
        format.write(&mut text, &queue.export_row(peeked));
        print::flush_if_large(&mut text);
    })
    .await?;
    output::print_bytes(&text, false);
    Ok(())
}

impl From<MessageFormatArg> for ExportFormat {
    fn from(format: MessageFormatArg) -> Self {
        match format {
            MessageFormatArg::Jsonl => Self::JsonLines,
            MessageFormatArg::Csv => Self::Csv,
        }
    }
}
