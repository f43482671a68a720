//! Downloads an object in pieces, each with its own range request. So neither a long download nor a slow
//! reader can cause a timeout.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryFutureExt as _};
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStore as _, ObjectStoreExt as _};

use crate::retry_while_unavailable;

/// Pieces that are read ahead.
const READ_AHEAD_PIECES: usize = 2;

/// The whole object as it is now, in order.
///
/// # Errors
/// When the object does not exist, or may not be read. In the stream: when the store was unavailable for
/// minutes, or the object was replaced.
pub(crate) async fn read(
    store: Arc<AmazonS3>,
    path: Path,
    piece_bytes: u64,
) -> object_store::Result<impl Stream<Item = io::Result<Bytes>> + Send + 'static> {
    let meta = store.head(&path).await?;
    let starts = (0..meta.size.div_ceil(piece_bytes)).map(move |piece| piece * piece_bytes);
    let pieces = starts.map(move |start| {
        let range = start..meta.size.min(start + piece_bytes);
        read_piece(Arc::clone(&store), path.clone(), meta.e_tag.clone(), range).map_err(io::Error::from)
    });
    Ok(futures::stream::iter(pieces).buffered(READ_AHEAD_PIECES))
}

async fn read_piece(
    store: Arc<AmazonS3>,
    path: Path,
    e_tag: Option<String>,
    range: Range<u64>,
) -> object_store::Result<Bytes> {
    let store = &store;
    let path = &path;
    retry_while_unavailable(|| {
        let range = Some(GetRange::Bounded(range.clone()));
        let options = GetOptions { range, if_match: e_tag.clone(), ..GetOptions::default() };
        async move { store.get_opts(path, options).await?.bytes().await }
    })
    .await
}
