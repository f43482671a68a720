//! Writes messages to standard output, and reports when the reader has them, so that they can be
//! acknowledged.
//!
//! Invariant: a message counts as taken when its text was written and flushed without an error and, if
//! standard output is a pipe, the reader has read all of it. A successful write to a pipe alone proves
//! little: the pipe holds up to 64 KiB, which are lost if the reader ends. So a pipe gets one message at a
//! time.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use phalanx_os::system;
use tokio::sync::mpsc;

use crate::terminal::output::{Failure, explain_write_error, for_stdout, messages};

/// Number of checks whether the reader has read before pauses begin. Most readers are fast.
const CHECKS_WITHOUT_PAUSE: u32 = 64;
/// Initial delay of the exponential back-off between checks, which ends at [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_micros(20);
/// Longest pause between two checks. It ends early when the reader exits.
const PAUSE_MAX: Duration = Duration::from_millis(5);
/// A pause of this length means a slow reader: messages that it has read are reported at once. For a fast
/// reader they are reported together, because the nodes write acknowledgements that arrive together in one
/// step.
const PAUSE_SLOW: Duration = Duration::from_millis(1);
/// Maximum number of messages of a fast reader that are reported together, so that new ones arrive while it
/// reads.
const REPORTED_TOGETHER_MAX: usize = 64;
/// Capacity of a pipe, bytes.
const PIPE_BYTES: usize = 64 * 1024;
/// Pause between two checks whether the reader still exists, while there is nothing to write.
const IDLE_PAUSE: Duration = Duration::from_millis(500);

/// Standard output for messages. A thread does the writing, so that a stalled reader does not hold up leases
/// and signals.
pub struct MessageOutput {
    /// Texts of messages, in order.
    texts: Sender<Vec<Vec<u8>>>,
    /// Number of further messages that were taken, or why no more will be.
    taken: mpsc::UnboundedReceiver<io::Result<usize>>,
}

impl MessageOutput {
    /// Opens the standard output of this process.
    ///
    /// # Errors
    /// If standard output is closed.
    pub fn open() -> Result<Self, Failure> {
        #[expect(clippy::disallowed_methods, reason = "what is written passes `for_stdout`")]
        let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let kind = file.metadata()?.file_type();
        let (texts, to_write) = channel();
        let (reports, taken) = mpsc::unbounded_channel();
        let is_pipe = kind.is_fifo();
        let is_file = kind.is_file();
        let writer = Writer { file, is_pipe, is_file, unreported: 0, reports };
        std::thread::Builder::new().name("output".to_owned()).spawn(move || writer.run(&to_write))?;
        Ok(Self { texts, taken })
    }

    /// Queues the texts of messages. [`taken`](Self::taken) reports when the reader has them.
    pub fn write(&self, texts: Vec<Vec<u8>>) {
        // If the writer has ended, `taken` returns the reason.
        let _ = self.texts.send(texts);
    }

    /// Waits until further messages were taken, and returns how many. While nothing is being written, it
    /// resolves only when the reader is gone.
    ///
    /// # Errors
    /// When no further message will be taken, because standard output failed.
    pub async fn taken(&mut self) -> Result<usize, Failure> {
        let gone = || Err(io::Error::from(io::ErrorKind::BrokenPipe));
        self.taken
            .recv()
            .await
            .unwrap_or_else(gone)
            .map_err(|error| Failure::new(explain_write_error(&error)))
    }
}

/// Describes what happened to messages when standard output failed, for the end of an error message.
pub fn describe_fate(done: u64, how: &str, is_auto_ack: bool) -> String {
    let rest = if is_auto_ack {
        "the rest is lost, because the server had acknowledged it already"
    } else {
        "the rest goes back to the queue"
    };
    format!("{} {how}; {rest}", messages(done))
}

struct Writer {
    file: File,
    is_pipe: bool,
    is_file: bool,
    /// Messages that were taken, but not reported yet.
    unreported: usize,
    reports: mpsc::UnboundedSender<io::Result<usize>>,
}

impl Writer {
    /// Runs until the command ends or a write fails.
    fn run(mut self, texts: &Receiver<Vec<Vec<u8>>>) {
        loop {
            let written = match texts.recv_timeout(IDLE_PAUSE) {
                Ok(texts) => self.write(&texts),
                Err(RecvTimeoutError::Timeout) if !self.is_pipe => continue,
                Err(RecvTimeoutError::Timeout) => match system().pipe_state(&self.file, Duration::ZERO) {
                    Ok(pipe) if pipe.has_reader => continue,
                    Ok(_) => Err(io::ErrorKind::BrokenPipe.into()),
                    Err(error) => Err(error),
                },
                Err(RecvTimeoutError::Disconnected) => return,
            };
            self.report_taken();
            if let Err(error) = written {
                // The receiver is gone when the command is ending.
                let _ = self.reports.send(Err(error));
                return;
            }
        }
    }

    fn write(&mut self, texts: &[Vec<u8>]) -> io::Result<()> {
        if !self.is_pipe {
            self.file.write_all(&for_stdout(&texts.concat()))?;
            if self.is_file {
                // Some file systems report a full disk only now.
                self.file.sync_data()?;
            }
            self.unreported = texts.len();
            return Ok(());
        }
        for text in texts {
            if text.len() > PIPE_BYTES {
                self.report_taken(); // the write will block until the reader reads
            }
            self.file.write_all(text)?;
            self.wait_until_read()?;
            self.unreported += 1;
            if self.unreported >= REPORTED_TOGETHER_MAX {
                self.report_taken();
            }
        }
        Ok(())
    }

    fn report_taken(&mut self) {
        let count = std::mem::take(&mut self.unreported);
        if count > 0 {
            // The receiver is gone when the command is ending.
            let _ = self.reports.send(Ok(count));
        }
    }

    /// Waits until the pipe is empty.
    fn wait_until_read(&mut self) -> io::Result<()> {
        let mut pause = Duration::ZERO;
        for checks in 1_u64.. {
            let pipe = system().pipe_state(&self.file, pause)?;
            if pipe.is_drained {
                return Ok(());
            }
            if !pipe.has_reader {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            if checks <= u64::from(CHECKS_WITHOUT_PAUSE) {
                std::thread::yield_now();
            } else {
                pause = (pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
                if pause >= PAUSE_SLOW {
                    self.report_taken();
                }
            }
        }
        Ok(())
    }
}
