//! The output buffer. No frame in it exceeds the peer's `max-frame-size`.

use bytes::{Bytes, BytesMut};

use crate::limits::MIN_MAX_FRAME_SIZE;
use crate::{Close, DeliveryState, Detach, Disposition, Error, Frame, Performative, Role, Transfer};

/// Enough for a frame header and a transfer with every field that this end sets.
const TRANSFER_OVERHEAD_BYTES: usize = 80;
/// Length of an error's strings at which it fits into the smallest frame.
const BRIEF_TEXT_BYTES: usize = 200;
/// A larger buffer goes with its bytes, so that a connection that is idle after a burst holds little.
const KEPT_CAPACITY_BYTES_MAX: usize = 16 * 1024;

pub(super) struct Output {
    pub(super) max_frame_size: usize,
    /// Whether bytes were taken since the last tick.
    pub(super) was_taken: bool,
    bytes: BytesMut,
    /// A range that the next settlement may extend, and its channel. It precedes any later frame.
    disposition: Option<(u16, Disposition)>,
    /// The performative that did not fit. Later ones may depend on it, so only a close is written after it.
    oversized: Option<&'static str>,
}

impl Output {
    pub(super) fn new() -> Self {
        Self {
            max_frame_size: MIN_MAX_FRAME_SIZE as usize,
            was_taken: false,
            bytes: BytesMut::new(),
            disposition: None,
            oversized: None,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty() && self.disposition.is_none() && self.oversized.is_none()
    }

    pub(super) fn oversized(&self) -> Option<&'static str> {
        self.oversized
    }

    pub(super) fn take(&mut self) -> Bytes {
        if self.bytes.is_empty() {
            return Bytes::new();
        }
        self.was_taken = true;
        if self.bytes.capacity() > KEPT_CAPACITY_BYTES_MAX {
            std::mem::take(&mut self.bytes).freeze()
        } else {
            self.bytes.split().freeze()
        }
    }

    pub(super) fn header(&mut self, header: [u8; 8]) {
        self.bytes.extend_from_slice(&header);
    }

    pub(super) fn heartbeat(&mut self) {
        self.write(Frame::default());
    }

    pub(super) fn frame(&mut self, channel: u16, performative: Performative) {
        self.write(Frame::new(channel, performative));
    }

    pub(super) fn close(&mut self, close: Close) {
        self.flush_disposition();
        self.oversized = None;
        self.frame(0, close.into());
    }

    /// Writes one frame, and takes from `rest` what fits it.
    pub(super) fn transfer(&mut self, channel: u16, mut transfer: Transfer, rest: &mut Bytes) {
        let payload = rest.split_to(rest.len().min(self.max_frame_size - TRANSFER_OVERHEAD_BYTES));
        transfer.more = !rest.is_empty();
        self.write(Frame { channel, performative: Some(transfer.into()), payload });
    }

    pub(super) fn settle(&mut self, channel: u16, role: Role, id: u32, state: DeliveryState) {
        let state = Some(state);
        // A range does not wrap around, because clients count from its first id up to its last.
        if let Some((range_channel, range)) = &mut self.disposition
            && (*range_channel, range.role) == (channel, role)
            && range.last.unwrap_or(range.first).checked_add(1) == Some(id)
            && range.state == state
        {
            range.last = Some(id);
            return;
        }
        self.flush_disposition();
        let range = Disposition { role, first: id, settled: true, state, ..Disposition::default() };
        self.disposition = Some((channel, range));
    }

    pub(super) fn flush_disposition(&mut self) {
        if let Some((channel, range)) = self.disposition.take() {
            self.frame(channel, range.into());
        }
    }

    fn write(&mut self, mut frame: Frame) {
        self.flush_disposition();
        if self.oversized.is_some() || self.write_if_it_fits(&frame) {
            return;
        }
        if let Some(
            Performative::Close(Close { error: Some(error) })
            | Performative::Detach(Detach { error: Some(error), .. })
            | Performative::Disposition(Disposition {
                state: Some(DeliveryState::Rejected(Some(error))), ..
            }),
        ) = &mut frame.performative
        {
            *error = brief(error);
        }
        if !self.write_if_it_fits(&frame) {
            self.oversized = frame.performative.as_ref().map(Performative::name);
        }
    }

    fn write_if_it_fits(&mut self, frame: &Frame) -> bool {
        let start = self.bytes.len();
        frame.encode(&mut self.bytes);
        let fits = self.bytes.len() - start <= self.max_frame_size;
        if !fits {
            self.bytes.truncate(start);
        }
        fits
    }
}

/// The error with its strings cut, and without its info.
pub(super) fn brief(error: &Error) -> Error {
    let cut = |text: &str| text[..text.floor_char_boundary(BRIEF_TEXT_BYTES)].to_owned();
    Error::new(cut(&error.condition), cut(&error.description))
}
