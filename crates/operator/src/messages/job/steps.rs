//! Decides what to do with each message of a page, and has the nodes carry it out.

use std::collections::BTreeMap;
use std::time::Duration;

use phalanx_client::{Error, ParkedReason, Peek, PeekState, Peeked, Selection, SelectionAction};
use phalanx_gateway::RESERVED_PREFIX;
use tokio::time::Instant;

use super::Job;
use crate::messages::queue::PAGE_MESSAGES_MAX;

/// Number of changing calls per second, if the job has a rate limit.
const STEPS_PER_SECOND: u32 = 4;
/// Maximum number of sources whose check result is cached.
const CHECKED_SOURCES_MAX: usize = 10_000;
/// Maximum length of a source name in an error. Senders can forge that name.
const NAME_CHARS_MAX: usize = 256;

impl Job {
    /// Reads the next page and plans its steps. After an error, nothing of the page is counted.
    pub(super) async fn plan_page(&mut self) -> Result<(), Error> {
        let Some(from_sequence) = self.next_sequence else { return Ok(()) };
        let which = self.which.clone().into();
        let peek = Peek { from_sequence, max_messages: PAGE_MESSAGES_MAX, body_bytes_max: Some(0), ..which };
        let mut page = self.queue.peek(peek).await?;
        page.messages.retain(|peeked| peeked.sequence < self.end_sequence);
        if self.spared_count.is_some() {
            page.messages.retain(|peeked| peeked.parked != Some(ParkedReason::Deferred));
        }
        let mut progress = self.progress.clone();
        progress.looked_at += page.looked_at;
        progress.chosen += page.messages.len() as u64;
        let mut by_source: BTreeMap<Option<String>, Vec<u64>> = BTreeMap::new();
        for peeked in &page.messages {
            match peeked.state {
                PeekState::Leased { .. } if self.action != SelectionAction::EndLease => progress.leased += 1,
                PeekState::Leaving => progress.leaving += 1,
                _ => match self.decide(peeked).await? {
                    Ok(source) => by_source.entry(source).or_default().push(peeked.sequence),
                    Err(why) => progress.refuse(&why, 1),
                },
            }
        }
        self.progress = progress;
        self.next_sequence = page.next_sequence.filter(|next| *next < self.end_sequence);
        let step_size = self.rate().map_or(PAGE_MESSAGES_MAX, |rate| (rate / STEPS_PER_SECOND).max(1));
        for (source, sequences) in by_source {
            let action = source.map_or_else(|| self.action.clone(), SelectionAction::Move);
            if self.options.is_dry_run {
                self.count_done(&action, sequences.len() as u64);
            } else {
                self.steps
                    .extend(sequences.chunks(step_size as usize).map(|part| (action.clone(), part.to_vec())));
            }
        }
        Ok(())
    }

    /// The source to return a message to, if any, or the reason why the message is skipped.
    async fn decide(&mut self, peeked: &Peeked) -> Result<Result<Option<String>, String>, Error> {
        if let Some(why) = self.unparked_refusal.filter(|_| peeked.state != PeekState::Parked) {
            return Ok(Err(why.to_owned()));
        }
        if self.action != SelectionAction::MoveBack {
            return Ok(Ok(None));
        }
        let Some(letter) = self.queue.dead_letter(peeked) else {
            return Ok(Err("they are not dead letters of another queue".to_owned()));
        };
        let source: String = letter.source.chars().take(NAME_CHARS_MAX).collect();
        if source.starts_with(RESERVED_PREFIX) || source != letter.source {
            return Ok(Err(format!("their source {source} is not a user's queue")));
        }
        if !self.checked_sources.contains_key(&source) {
            let checked = self.queue.admin.check_move(&self.queue.location.name, &source).await;
            let refusal = checked.err().map(|error| refusal_of(&source, error)).transpose()?;
            if refusal.is_none() {
                self.note_room(&source).await;
            }
            if self.checked_sources.len() >= CHECKED_SOURCES_MAX {
                self.checked_sources.clear();
            }
            self.checked_sources.insert(source.clone(), refusal);
        }
        Ok(self.checked_sources[&source].clone().map_or(Ok(Some(source)), Err))
    }

    pub(super) async fn run_step(&mut self) -> Result<(), Error> {
        let Some((action, sequences)) = self.steps.front().cloned() else { return Ok(()) };
        let count = sequences.len() as u64;
        tokio::time::sleep_until(self.next_due).await;
        // The state of a message may have changed since it was read.
        let which = Selection {
            sequences,
            parked: self.which.parked,
            state: self.which.state,
            ..Selection::default()
        };
        match (self.start_at_nodes(which, action.clone()).await?.finish().await, &action) {
            (Ok(result), _) => {
                self.count_done(&action, result.done);
                self.progress.leased += result.leased;
                let missing = count.saturating_sub(result.done + result.leased);
                self.progress
                    .refuse("they had left already, perhaps by a call whose response was lost", missing);
            }
            // One source that was deleted meanwhile does not hold up the others.
            (Err(error), SelectionAction::Move(source)) if self.action == SelectionAction::MoveBack => {
                self.progress.refuse(&refusal_of(source, error)?, count);
            }
            (Err(error), _) => return Err(error),
        }
        self.steps.pop_front();
        if let Some(rate) = self.rate() {
            // Do not catch up on time lost in an outage, because consumers would get a burst.
            self.next_due = (self.next_due + Duration::from_secs(count) / rate).max(Instant::now());
        }
        Ok(())
    }

    fn count_done(&mut self, action: &SelectionAction, count: u64) {
        self.progress.done += count;
        if let (SelectionAction::MoveBack, SelectionAction::Move(source)) = (&self.action, action) {
            self.progress.count_sent_back(source, count);
        }
    }
}

/// Why a source does not accept its dead letters back, or the error itself if a retry may succeed.
fn refusal_of(source: &str, error: Error) -> Result<String, Error> {
    match error {
        Error::QueueNotFound { .. } => Ok(format!("their source {source} does not exist in this namespace")),
        Error::Denied { .. } => Ok(format!("you may not send to their source {source}")),
        Error::Invalid { message } => Ok(format!("their source {source} rejects them ({message})")),
        error if error.is_unsupported() => Ok(format!("their source {source} rejects them ({error})")),
        error => Err(error),
    }
}
