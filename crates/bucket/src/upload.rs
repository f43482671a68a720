//! Multipart upload of an object, with back-pressure: the caller may be as fast as a cluster while the
//! connection is slow.
//!
//! Invariant: only [`Upload::finish`] creates the object, from everything that was written before.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{BufMut as _, BytesMut};
use object_store::aws::AmazonS3;
use object_store::multipart::{MultipartStore as _, PartId};
use object_store::path::Path;
use object_store::{MultipartId, PutPayload};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::task::{JoinHandle, JoinSet};

use crate::{TransferSizes, retry_while_unavailable};

/// Most parts that are sent at the same time.
const PARTS_IN_FLIGHT_MAX: usize = 3;
/// Size of the buffer between the writer and the part that is being filled, bytes.
const PIPE_BYTES: usize = 1024 * 1024;

/// An object that is being written.
#[derive(Debug)]
pub struct Upload {
    target: Target,
    writer: PartWriter,
    parts: JoinHandle<Option<Vec<PartId>>>,
}

#[derive(Clone, Debug)]
struct Target {
    store: Arc<AmazonS3>,
    path: Path,
    id: MultipartId,
}

impl Upload {
    pub(crate) async fn begin(
        store: Arc<AmazonS3>,
        path: Path,
        sizes: TransferSizes,
    ) -> object_store::Result<Self> {
        let id = store.create_multipart(&path).await?;
        let target = Target { store, path, id };
        let (pipe, written) = tokio::io::duplex(PIPE_BYTES);
        let failure = Arc::default();
        let parts = tokio::spawn(send_all(target.clone(), written, sizes, Arc::clone(&failure)));
        Ok(Self { target, writer: PartWriter { pipe, failure }, parts })
    }

    /// The writer for the object's bytes.
    pub fn writer(&mut self) -> &mut (impl AsyncWrite + Unpin + use<>) {
        &mut self.writer
    }

    /// Finishes the upload after everything was written. From then on the object exists and replaces any
    /// earlier one of its name.
    ///
    /// # Errors
    /// When the store has not accepted all of it.
    pub async fn finish(mut self) -> io::Result<()> {
        // If this fails, the parts have failed too, and their error is returned below.
        let _ = self.writer.pipe.shutdown().await;
        let Target { store, path, id } = &self.target;
        let finished = match self.parts.await? {
            Some(parts) => {
                let completed =
                    retry_while_unavailable(|| store.complete_multipart(path, id, parts.clone())).await;
                completed.map(drop).map_err(io::Error::from)
            }
            None => Err(self.writer.failure()),
        };
        if finished.is_err() {
            // The parts are of no use any more. If this fails as well, the lifecycle rules of the bucket
            // remove them.
            let _ = store.abort_multipart(path, id).await;
        }
        finished
    }

    /// Cancels the upload: the store deletes its parts.
    ///
    /// # Errors
    /// When the store does not answer. The parts then stay until the lifecycle rules of the bucket remove
    /// them.
    pub async fn abort(self) -> io::Result<()> {
        self.parts.abort();
        // A part that arrived after the abort would stay.
        let _ = self.parts.await;
        let Target { store, path, id } = &self.target;
        Ok(store.abort_multipart(path, id).await?)
    }
}

type Failure = Arc<Mutex<Option<io::Error>>>;

/// The writing end of the pipe.
#[derive(Debug)]
struct PartWriter {
    pipe: DuplexStream,
    /// Why the other end was closed.
    failure: Failure,
}

impl PartWriter {
    fn failure(&self) -> io::Error {
        self.failure.lock().take().unwrap_or_else(|| io::ErrorKind::BrokenPipe.into())
    }
}

impl AsyncWrite for PartWriter {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.pipe).poll_write(cx, bytes));
        Poll::Ready(written.map_err(|_| self.failure()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Nothing is visible before the upload is finished, so there is nothing to flush.
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_shutdown(cx)
    }
}

/// Uploads everything that is written, part by part, until the pipe closes. Returns `None` on failure.
async fn send_all(
    target: Target,
    mut written: DuplexStream,
    sizes: TransferSizes,
    failure: Failure,
) -> Option<Vec<PartId>> {
    let sent = send_parts(&target, &mut written, sizes).await;
    // The reason is stored before the pipe breaks, so that the writer finds it.
    sent.map_err(|error| *failure.lock() = Some(error)).ok()
}

async fn send_parts(
    target: &Target,
    written: &mut DuplexStream,
    TransferSizes { part_bytes, trickle_interval, .. }: TransferSizes,
) -> io::Result<Vec<PartId>> {
    let mut sending = JoinSet::new();
    let mut sent = BTreeMap::new();
    let mut next = BytesMut::new();
    let mut number = 0;
    let mut has_ended = false;
    loop {
        let is_busy = sending.len() >= PARTS_IN_FLIGHT_MAX;
        // An object has at least one part.
        let is_last = has_ended && (number == 0 || !next.is_empty());
        if !is_busy && (next.len() == part_bytes || is_last) {
            sending.spawn(send_part(target.clone(), number, std::mem::take(&mut next).freeze().into()));
            number += 1;
            continue;
        }
        if has_ended && sending.is_empty() {
            return Ok(sent.into_values().collect());
        }
        let free_bytes = part_bytes - next.len();
        let read_more = async {
            if is_busy {
                tokio::time::sleep(trickle_interval).await;
            }
            written.read_buf(&mut (&mut next).limit(free_bytes)).await
        };
        tokio::select! {
            biased;
            Some(part) = sending.join_next() => {
                let (number, part) = part??;
                sent.insert(number, part);
            }
            count = read_more, if free_bytes > 0 && !has_ended => has_ended = count? == 0,
        }
    }
}

async fn send_part(target: Target, number: usize, bytes: PutPayload) -> io::Result<(usize, PartId)> {
    let Target { store, path, id } = &target;
    Ok((number, retry_while_unavailable(|| store.put_part(path, id, number, bytes.clone())).await?))
}
