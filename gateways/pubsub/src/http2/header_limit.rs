//! The header size limit that a client announces. `h2` does not expose it, so it is read from the first
//! frame.

use phalanx_gateway::Accepted;
use tokio::io::AsyncReadExt as _;

const PREFACE_BYTES: usize = 24;
const FRAME_HEAD_BYTES: usize = 9;
const SETTING_BYTES: usize = 6;
const SETTINGS_FRAME: u8 = 4;
const MAX_HEADER_LIST_SIZE: u8 = 6;

/// Bytes. It is an extension of each request of a client that has announced one.
#[derive(Clone, Copy)]
pub(crate) struct HeaderLimit(pub(crate) usize);

/// Leaves all bytes to be read again. `None`: the connection has ended.
pub(super) async fn peek(mut accepted: Accepted) -> Option<(Option<HeaderLimit>, Accepted)> {
    let mut head = [0; PREFACE_BYTES + FRAME_HEAD_BYTES];
    accepted.socket.read_exact(&mut head).await.ok()?;
    // One byte of length is enough for 42 settings.
    let length = if let [0, 0, length, SETTINGS_FRAME, ..] = head[PREFACE_BYTES..] { length } else { 0 };
    let mut settings = vec![0; usize::from(length)];
    accepted.socket.read_exact(&mut settings).await.ok()?;
    let limit = settings.chunks(SETTING_BYTES).rev().find_map(|setting| {
        let value = setting.strip_prefix(&[0, MAX_HEADER_LIST_SIZE])?;
        Some(HeaderLimit(u32::from_be_bytes(value.try_into().ok()?) as usize))
    });
    Some((limit, accepted.unread([&head[..], &settings[..]].concat().into())))
}
