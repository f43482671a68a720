//! The protocol header: the first eight bytes of a connection, which name the client's protocol.

use std::io;

use phalanx_gateway::{Accepted, LogLimit};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::codec::PROTOCOL_HEADER;
use crate::limits::{CLOSE_TIMEOUT, HANDSHAKE_TIMEOUT};

/// AMQP 0-9, which has the same frames.
const OLDER_HEADER: [u8; 8] = *b"AMQP\x01\x01\0\x09";
const HTTP_ANSWER: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
    This port speaks AMQP 0-9-1. The management API has a port of its own, usually 15672.\n";

/// Whether the client speaks AMQP 0-9-1. Another client gets the header of that protocol, which is how all
/// versions of AMQP refuse one.
pub(super) async fn negotiate(Accepted { socket, peer }: &mut Accepted) -> io::Result<bool> {
    let mut header = [0; PROTOCOL_HEADER.len()];
    tokio::time::timeout(HANDSHAKE_TIMEOUT, socket.read_exact(&mut header)).await??;
    let is_http =
        ["GET ", "PUT ", "POST ", "HEAD ", "DELETE "].iter().any(|verb| header.starts_with(verb.as_bytes()));
    let reason = match header {
        PROTOCOL_HEADER | OLDER_HEADER => return Ok(true),
        [b'A', b'M', b'Q', b'P', _, 1, 0, 0] => {
            "it speaks AMQP 1.0, and no gateway for that has this address"
        }
        [0x16, 0x03, ..] => "it begins TLS, which this listener does not have: use amqp://",
        [b'T', b'S', b'H', ..] => "it speaks IBM MQ's own protocol: see docs/protocols/ibm-mq.md",
        _ if is_http => "it speaks HTTP: the management API has a port of its own",
        _ => "it does not speak AMQP 0-9-1",
    };
    static LOG_LIMIT: LogLimit = LogLimit::new();
    if let Some(silent) = LOG_LIMIT.admit() {
        tracing::info!(peer = ?peer.address, silent, "a client of the AMQP port was refused: {reason}");
    }
    let refuse = async {
        socket.write_all(if is_http { HTTP_ANSWER } else { &PROTOCOL_HEADER }).await?;
        socket.shutdown().await?;
        // Unread bytes would reset the connection before the client has the answer.
        tokio::io::copy(socket, &mut tokio::io::sink()).await
    };
    tokio::time::timeout(CLOSE_TIMEOUT, refuse).await??;
    Ok(false)
}
