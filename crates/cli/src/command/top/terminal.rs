//! The live screen: redrawn after every sample and every key.

use std::time::Duration;

use phalanx_client::{Admin, QueueStatsReader};
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEventKind, KeyModifiers};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::sample::Sample;
use super::screen::{Screen, line};
use crate::args::TopOrder;
use crate::terminal::output::{Failure, Outcome};

/// Time within which the thread that reads keys notices that it is no longer needed.
const KEY_POLL: Duration = Duration::from_millis(100);
/// Keys that may wait to be handled.
const KEYS_MAX: usize = 16;

const KEYS: &str = "q quit   r rate   d depth   a age   n name   p pause";

enum Key {
    Quit,
    Sort(TopOrder),
    Pause,
    /// A resized window or another key: draw again.
    Other,
}

/// Shows the screen until the user quits.
///
/// # Errors
/// The terminal cannot be used. An unreachable cluster is not an error: the screen shows it, and the request
/// is retried.
pub async fn run(admin: &Admin, interval: Duration, order: TopOrder, shows_internal: bool) -> Outcome {
    let mut terminal = ratatui::try_init().map_err(Failure::from)?;
    let (pressed, keys) = mpsc::channel(KEYS_MAX);
    let reader = std::thread::spawn(move || read_keys(&pressed));
    let outcome = LiveView {
        admin,
        stats_reader: QueueStatsReader::default(),
        interval,
        order,
        shows_internal,
        before: None,
        now: None,
        last_error: None,
        paused: false,
    }
    .show(&mut terminal, keys)
    .await;
    ratatui::restore();
    // The thread exits on its own, because the channel is closed.
    drop(reader);
    outcome
}

fn read_keys(pressed: &mpsc::Sender<Key>) {
    while !pressed.is_closed() {
        let key = match event::poll(KEY_POLL)
            .and_then(|ready| if ready { event::read().map(Some) } else { Ok(None) })
        {
            Ok(None) => continue,
            Ok(Some(event)) => key(&event),
            // The terminal is closed.
            Err(_) => Key::Quit,
        };
        if pressed.blocking_send(key).is_err() {
            return;
        }
    }
}

fn key(event: &Event) -> Key {
    let Event::Key(pressed) = event else { return Key::Other };
    if pressed.kind != KeyEventKind::Press {
        return Key::Other;
    }
    match pressed.code {
        KeyCode::Char('c') if pressed.modifiers.contains(KeyModifiers::CONTROL) => Key::Quit,
        KeyCode::Char('q') | KeyCode::Esc => Key::Quit,
        KeyCode::Char('r') => Key::Sort(TopOrder::Rate),
        KeyCode::Char('d') => Key::Sort(TopOrder::Ready),
        KeyCode::Char('a') => Key::Sort(TopOrder::Age),
        KeyCode::Char('n') => Key::Sort(TopOrder::Name),
        KeyCode::Char('p') => Key::Pause,
        _ => Key::Other,
    }
}

struct LiveView<'a> {
    admin: &'a Admin,
    stats_reader: QueueStatsReader,
    interval: Duration,
    order: TopOrder,
    shows_internal: bool,
    before: Option<Sample>,
    now: Option<Sample>,
    /// Why the last sample failed.
    last_error: Option<String>,
    paused: bool,
}

impl LiveView<'_> {
    async fn show(&mut self, terminal: &mut DefaultTerminal, mut keys: mpsc::Receiver<Key>) -> Outcome {
        let mut next = Instant::now();
        loop {
            tokio::select! {
                key = keys.recv() => match key {
                    None | Some(Key::Quit) => return Ok(()),
                    Some(Key::Sort(order)) => self.order = order,
                    Some(Key::Pause) => self.paused = !self.paused,
                    Some(Key::Other) => {}
                },
                sample = self.next_sample(next), if !self.paused => {
                    self.store_sample(sample);
                    next = Instant::now() + self.interval;
                }
            }
            self.draw(terminal)?;
        }
    }

    async fn next_sample(&self, at: Instant) -> Result<Sample, phalanx_client::Error> {
        tokio::time::sleep_until(at).await;
        Sample::take(self.admin, &self.stats_reader, self.order, self.shows_internal).await
    }

    fn store_sample(&mut self, sample: Result<Sample, phalanx_client::Error>) {
        match sample {
            Ok(sample) => {
                self.before = self.now.replace(sample);
                self.last_error = None;
            }
            Err(error) => self.last_error = Some(format!("no response: {error}; retrying")),
        }
    }

    fn draw(&self, terminal: &mut DefaultTerminal) -> Outcome {
        let footer = match (&self.last_error, self.paused) {
            (Some(trouble), _) => trouble.clone(),
            (None, true) => format!("PAUSED   {KEYS}"),
            (None, false) => KEYS.to_owned(),
        };
        terminal.draw(|frame| match &self.now {
            Some(now) => Screen::of(self.before.as_ref(), now, self.order).draw(frame, &footer),
            None => frame.render_widget(line(&footer), frame.area()),
        })?;
        Ok(())
    }
}
