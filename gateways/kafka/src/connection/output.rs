//! Writes a response with vectored I/O, directly from the buffers that its batches were stored in or read
//! into.

use std::io::{self, IoSlice};
use std::time::Duration;

use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::codec::ByteParts;

/// Maximum buffers in one vectored write.
const WRITE_PARTS_MAX: usize = 256;
/// How long a client may keep shared buffers in memory. A batch may be a small part of its buffer, and only
/// the batch is accounted for. A slower client therefore gets the rest of the response from a copy.
const SHARING_MAX: Duration = Duration::from_millis(250);

pub(super) async fn write_frame(
    output: &mut (impl AsyncWrite + Unpin),
    mut frame: ByteParts,
) -> io::Result<()> {
    if let Ok(outcome) = timeout(SHARING_MAX, write_parts(output, &mut frame)).await {
        return outcome;
    }
    let rest = frame.to_bytes();
    drop(frame);
    output.write_all(&rest).await
}

/// Writes the whole frame. If the future is cancelled, `frame` holds the unwritten rest.
async fn write_parts(output: &mut (impl AsyncWrite + Unpin), frame: &mut ByteParts) -> io::Result<()> {
    while !frame.is_empty() {
        let written = output.write_vectored(&first_parts(frame)).await?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        frame.advance(written);
    }
    Ok(())
}

fn first_parts(frame: &ByteParts) -> Vec<IoSlice<'_>> {
    frame.parts().take(WRITE_PARTS_MAX).map(|part| IoSlice::new(part)).collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_gets_the_same_bytes_and_keeps_no_shared_buffer() {
        for pause in [SHARING_MAX / 2, SHARING_MAX * 2] {
            let stored = Bytes::from(b"0123456789".to_vec());
            let frame =
                ByteParts::spliced(b"<|>".to_vec(), vec![(1, stored.slice(..4)), (2, stored.slice(6..))]);
            let (mut output, mut client) = tokio::io::duplex(3);
            let writer = tokio::spawn(async move { write_frame(&mut output, frame).await });
            tokio::time::sleep(pause).await;
            assert_eq!(stored.is_unique(), pause > SHARING_MAX);
            let mut received = String::new();
            client.read_to_string(&mut received).await.unwrap();
            assert_eq!(received, "<0123|6789>");
            writer.await.unwrap().unwrap();
        }
    }
}
