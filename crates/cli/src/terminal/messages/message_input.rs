//! Reads messages from a file or a pipe: one per line, or as JSON.
//!
//! JSON may be one object per line, objects over several lines, or an array of objects, with blank lines
//! anywhere. Memory holds one message and the buffers. A thread does the reading, because files and pipes
//! block.

use std::io::{self, BufRead, BufReader, Read};

use phalanx_client::Message;
use tokio::sync::mpsc;

use crate::terminal::messages::json_message::{self, InvalidMessage, MESSAGE_JSON_BYTES_MAX};
use crate::terminal::output::thousands;

/// Largest body that is read, bytes. The limit of the queue is usually lower.
pub const BODY_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Size of the read buffer, bytes.
const BUFFER_BYTES: usize = 64 * 1024;
/// Maximum number of messages in one chunk, if they are available at the same moment.
const CHUNK_MESSAGES: usize = 1_024;
/// Chunks that may wait to be sent.
const CHUNKS_WAITING: usize = 2;
const UTF8_BOM: &[u8] = &[0xef, 0xbb, 0xbf];
const UTF16_BOMS: [&[u8]; 2] = [&[0xff, 0xfe], &[0xfe, 0xff]];

/// A message, and its position in the input.
pub struct LocatedMessage {
    /// The message.
    pub message: Message,
    /// Line in which it begins, from 1.
    pub first_line: u64,
    /// Line in which it ends.
    pub last_line: u64,
}

/// Messages that were available at the same moment. An error is the last item.
pub type Chunk = Vec<Result<LocatedMessage, String>>;

/// Reads messages until the input ends or contains an error. `is_json` selects JSON instead of lines.
///
/// # Errors
/// If no thread can be started.
pub fn read(from: Box<dyn Read + Send>, is_json: bool) -> io::Result<mpsc::Receiver<Chunk>> {
    let (chunks, receiver) = mpsc::channel(CHUNKS_WAITING);
    let run = move || {
        let mut input = MessageInput::new(from, is_json);
        let mut chunk = Chunk::new();
        let mut is_over = false;
        while !is_over {
            match input.next() {
                Ok(None) => is_over = true,
                Ok(Some(message)) => chunk.push(Ok(message)),
                Err(why) => {
                    chunk.push(Err(why));
                    is_over = true;
                }
            }
            let is_full = chunk.len() >= CHUNK_MESSAGES || !input.has_buffered_message();
            if (is_full || is_over) && chunks.blocking_send(std::mem::take(&mut chunk)).is_err() {
                return; // the command has ended
            }
        }
    };
    std::thread::Builder::new().name("input".to_owned()).spawn(run)?;
    Ok(receiver)
}

struct MessageInput<R> {
    reader: CountingReader<R>,
    is_json: bool,
    has_begun: bool,
    /// Line in which the current array began.
    array_line: Option<u64>,
}

impl<R: Read> MessageInput<R> {
    fn new(from: R, is_json: bool) -> Self {
        let reader = CountingReader {
            inner: BufReader::with_capacity(BUFFER_BYTES, from),
            line: 1,
            column: 1,
            bytes_left: 0,
        };
        Self { reader, is_json, has_begun: false, array_line: None }
    }

    /// Whether the next message may be available without waiting.
    fn has_buffered_message(&self) -> bool {
        let buffer = self.reader.inner.buffer();
        if self.is_json { buffer.trim_ascii_start() } else { buffer }.contains(&b'\n')
    }

    fn next(&mut self) -> Result<Option<LocatedMessage>, String> {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.skip_byte_order_mark()?;
        }
        if self.is_json { self.next_object() } else { self.next_line() }
    }

    /// Skips the byte order mark with which some Windows programs begin files.
    fn skip_byte_order_mark(&mut self) -> Result<(), String> {
        let begin = self.reader.inner.fill_buf().map_err(|error| error.to_string())?;
        if UTF16_BOMS.iter().any(|mark| begin.starts_with(mark)) {
            return Err("the file is UTF-16 text; save it as UTF-8".to_owned());
        }
        if begin.starts_with(UTF8_BOM) {
            self.reader.inner.consume(UTF8_BOM.len());
        }
        Ok(())
    }

    fn next_line(&mut self) -> Result<Option<LocatedMessage>, String> {
        let mut body = Vec::new();
        let line = self.reader.line;
        // Room for the line ending, which is not part of the body.
        let read = (&mut self.reader.inner).take(BODY_BYTES_MAX + 2).read_until(b'\n', &mut body);
        if read.map_err(|error| format!("line {line}: {error}"))? == 0 {
            return Ok(None);
        }
        if body.pop_if(|last| *last == b'\n').is_some() {
            body.pop_if(|last| *last == b'\r');
        }
        if body.len() as u64 > BODY_BYTES_MAX {
            return Err(format!("line {line} is longer than {} bytes", thousands(BODY_BYTES_MAX)));
        }
        self.reader.line += 1;
        Ok(Some(LocatedMessage { message: Message::new(body), first_line: line, last_line: line }))
    }

    fn next_object(&mut self) -> Result<Option<LocatedMessage>, String> {
        let at = |line: u64| move |error: io::Error| format!("line {line}: {error}");
        loop {
            self.reader.bytes_left = MESSAGE_JSON_BYTES_MAX;
            let line = self.reader.line;
            match (self.reader.peek().map_err(at(line))?, self.array_line) {
                (None, None) => return Ok(None),
                (None, Some(begin)) => {
                    return Err(format!("the array that begins in line {begin} has no end"));
                }
                (Some(b'['), None) => self.array_line = Some(line),
                (Some(b']'), Some(_)) => self.array_line = None,
                (Some(b' ' | b'\t' | b'\r' | b'\n' | b','), _) => {}
                (Some(b'{'), _) => return self.object().map(Some),
                (Some(_), _) => {
                    let expected = "expected an object such as {\"body\": \"text\"}";
                    return Err(format!(
                        "line {line} is not a message: {expected} (column {})",
                        self.reader.column
                    ));
                }
            }
            self.reader.read_exact(&mut [0]).map_err(at(line))?;
        }
    }

    fn object(&mut self) -> Result<LocatedMessage, String> {
        let first_line = self.reader.line;
        let column = self.reader.column;
        let message =
            json_message::read(&mut self.reader).map_err(|InvalidMessage { why, position: place }| {
                match place {
                    None => format!("line {first_line} is not a message: {why}"),
                    Some((1, offset)) => {
                        format!("line {first_line} is not a message: {why} (column {})", column + offset - 1)
                    }
                    Some((lines, column)) => {
                        format!(
                            "line {} is not part of a message: {why} (column {column})",
                            first_line + lines - 1
                        )
                    }
                }
            })?;
        Ok(LocatedMessage { message, first_line, last_line: self.reader.line })
    }
}

/// Reads byte by byte, and counts lines and columns.
struct CountingReader<R> {
    inner: BufReader<R>,
    line: u64,
    column: u64,
    /// Bytes that may still be read for the current message.
    bytes_left: u64,
}

impl<R: Read> CountingReader<R> {
    fn peek(&mut self) -> io::Result<Option<u8>> {
        Ok(self.inner.fill_buf()?.first().copied())
    }
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.bytes_left == 0 {
            let most = thousands(MESSAGE_JSON_BYTES_MAX);
            return Err(io::Error::other(format!("it is longer than {most} bytes")));
        }
        let wanted = buffer.len().min(1);
        let read = self.inner.read(&mut buffer[..wanted])?;
        if read > 0 {
            self.bytes_left -= 1;
            if buffer[0] == b'\n' {
                self.line += 1;
                self.column = 1;
            } else {
                self.column += 1;
            }
        }
        Ok(read)
    }
}
