//! Exports a selection of messages as a file. An incomplete export is rejected, because a file cannot show
//! that something is missing.

use std::time::Duration;

use maud::{Html, html};
use phalanx_client::Peek;
use phalanx_operator::messages::export::{ExportFormat, ExportRow};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::{log, records};
use crate::html::text::size;
use crate::queue_facts::inspect;
use crate::selection::{MessageSearch, sequences};
use crate::web::error::{PageError, PageResult};
use crate::web::params::Choice;
use crate::web::reply::Reply;
use crate::web::request::PageRequest;

/// A file is made in memory, and before the deadline of a page.
const FILE_BYTES_MAX: usize = 32 << 20;
const TIME_MAX: Duration = Duration::from_secs(6);
const PARALLEL_EXPORTS_MAX: usize = 2;
const PAGE_MESSAGES: u32 = 1_000;

const FORMATS: [Choice<ExportFormat>; 2] =
    [("jsonl", "JSON lines", ExportFormat::JsonLines), ("csv", "CSV", ExportFormat::Csv)];

struct ExportFile {
    format: ExportFormat,
    bytes: Vec<u8>,
    deadline: Instant,
    /// The command that has no limits.
    command: &'static str,
}

/// The export buttons, for a form whose fields select the messages.
pub fn buttons() -> Html {
    html! {
        @for (word, label, _) in FORMATS {
            button formaction="export-messages" name="format" value=(word) { "Export as " (label) }
        }
    }
}

pub async fn download(request: &PageRequest) -> PageResult {
    static EXPORTS: Semaphore = Semaphore::const_new(PARALLEL_EXPORTS_MAX);
    let (extension, _, format) = *request.params.choice("format", &FORMATS)?;
    let is_queue = request.params.text("kind").is_empty();
    let command = if is_queue { "queue export" } else { "topic search" };
    let mut file =
        ExportFile { format, bytes: format.head().to_vec(), deadline: Instant::now() + TIME_MAX, command };
    let _permit = EXPORTS.acquire().await;
    if is_queue {
        file.add_queue(request).await?;
    } else {
        for topic in records::topics(request).await? {
            file.add_topic(request, &topic).await?;
        }
    }
    Ok(Reply::Download { file_name: format!("{}.{extension}", request.name()), bytes: file.bytes.into() })
}

impl ExportFile {
    async fn add_queue(&mut self, request: &PageRequest) -> PageResult<()> {
        let search = MessageSearch::of(&request.params, request.now)?;
        let peek =
            Peek { sequences: sequences(&request.params)?, max_messages: PAGE_MESSAGES, ..search.peek() };
        let queue = inspect(request, request.name()).await?;
        let end = queue.end_sequence().await?;
        let mut next = Some(0);
        while let Some(from_sequence) = next.filter(|next| *next < end) {
            self.check_limits()?;
            let page = queue.peek(Peek { from_sequence, ..peek.clone() }).await?;
            for peeked in page.messages.iter().filter(|peeked| peeked.sequence < end) {
                self.add(&queue.export_row(peeked)).await?;
            }
            next = page.next_sequence;
        }
        Ok(())
    }

    async fn add_topic(&mut self, request: &PageRequest, name: &str) -> PageResult<()> {
        let topic = log::inspect(request, name).await?;
        let mut next = Some(0);
        while let Some(from) = next {
            self.check_limits()?;
            let page =
                topic.search(&log::search_of(request), from, PAGE_MESSAGES as usize, self.deadline).await?;
            for entry in &page.entries {
                self.add(&topic.export_row(entry)).await?;
            }
            next = page.next;
        }
        Ok(())
    }

    async fn add(&mut self, row: &ExportRow<'_>) -> PageResult<()> {
        self.format.write(&mut self.bytes, row);
        tokio::task::consume_budget().await;
        self.check_limits()
    }

    fn check_limits(&self) -> PageResult<()> {
        if self.bytes.len() <= FILE_BYTES_MAX && Instant::now() < self.deadline {
            return Ok(());
        }
        Err(PageError::Input(format!(
            "The console exports at most {}, read within {} s. Select less, or run phalanx {}.",
            size(FILE_BYTES_MAX as u64),
            TIME_MAX.as_secs(),
            self.command,
        )))
    }
}
