//! Reads and writes objects in an S3-compatible store. Each object is a multipart upload, and exists only
//! once all its parts are stored.
//!
//! The endpoint and credentials come from the usual variables (`AWS_ACCESS_KEY_ID`, `AWS_REGION`,
//! `AWS_ENDPOINT_URL`, ...), or from the instance metadata.
//!
//! Invariants: nobody can read any part of an unfinished upload. An upload or download has no overall
//! timeout.

#![deny(missing_docs)]

mod download;
mod folder;
mod http;
#[cfg(test)]
mod slow_store;
mod upload;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::path::Path;
use tokio::io::AsyncRead;
use tokio_util::io::StreamReader;

pub use folder::Folder;
pub use upload::Upload;

/// Names of objects begin with this: `s3://BUCKET/KEY`.
const SCHEME: &str = "s3://";
const SIZES: TransferSizes = TransferSizes {
    part_bytes: 32 * 1024 * 1024,
    piece_bytes: 8 * 1024 * 1024,
    trickle_interval: Duration::from_secs(20),
};
/// Attempts for each part or piece. Each one includes the library's own retries, which take about a minute,
/// so a store may be unavailable for this many minutes during a backup.
const ATTEMPTS: usize = 10;

/// Why an object cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The name is not `s3://BUCKET/KEY`.
    #[error("an object is named s3://BUCKET/KEY")]
    Name,
    /// The variables are incomplete or contradict each other.
    #[error("{0}")]
    Store(#[from] object_store::Error),
}

/// One object in an S3 store, which may not exist yet.
#[derive(Clone, Debug)]
pub struct Object {
    store: Arc<AmazonS3>,
    path: Path,
    sizes: TransferSizes,
}

#[derive(Clone, Copy, Debug)]
struct TransferSizes {
    /// Size of a part, which is sent with one request. S3 accepts 10,000 parts, so an object has at most 320
    /// GB.
    part_bytes: usize,
    /// Size of a piece, which is read with one request.
    piece_bytes: u64,
    /// While the maximum number of parts is in flight, the next part still accepts up to 1 MiB at this
    /// interval, because a cluster aborts a backup whose reader accepts nothing for a minute. At this rate a
    /// part is full after ten minutes, which is how long the slowest connection has to send the others.
    trickle_interval: Duration,
}

/// Whether the name is that of an object, not of a file.
#[must_use]
pub fn is_object(name: &str) -> bool {
    name.starts_with(SCHEME)
}

impl Object {
    /// The object of that name. This does not check whether it exists.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn new(name: &str) -> Result<Self, Error> {
        if name.ends_with('/') {
            return Err(Error::Name);
        }
        let (store, path) = open(name)?;
        Ok(Self { store, path, sizes: SIZES })
    }

    /// Begins to write the object, which replaces an earlier one at the end.
    ///
    /// # Errors
    /// When the store does not answer, or may not be written to.
    pub async fn upload(&self) -> io::Result<Upload> {
        Ok(Upload::begin(Arc::clone(&self.store), self.path.clone(), self.sizes).await?)
    }

    /// Reads it from its beginning.
    ///
    /// # Errors
    /// When the object does not exist, or may not be read.
    pub async fn download(&self) -> io::Result<impl AsyncRead + Send + Unpin + 'static + use<>> {
        let found =
            download::read(Arc::clone(&self.store), self.path.clone(), self.sizes.piece_bytes).await?;
        Ok(StreamReader::new(Box::pin(found)))
    }
}

/// The bucket of a name, and the key or prefix in it.
fn open(name: &str) -> Result<(Arc<AmazonS3>, Path), Error> {
    let (bucket, key) = name.strip_prefix(SCHEME).and_then(|rest| rest.split_once('/')).ok_or(Error::Name)?;
    if bucket.is_empty() {
        return Err(Error::Name);
    }
    // Fails if a provider was installed before; that one is used then.
    #[expect(deprecated, reason = "the other provider is a large C library: see ADR 0013")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
    let store = builder.with_http_connector(http::SlowConnector::default()).build()?;
    Ok((Arc::new(store), Path::parse(key).map_err(object_store::Error::from)?))
}

/// Retries a request while the store is unavailable, each time with a new signature. A rejection by the store
/// is final.
async fn retry_while_unavailable<T, F>(attempt: impl Fn() -> F) -> object_store::Result<T>
where
    F: Future<Output = object_store::Result<T>>,
{
    let mut left = ATTEMPTS;
    loop {
        left -= 1;
        match attempt().await {
            // `Generic` stands for an unavailable store: rejections have variants of their own.
            Err(object_store::Error::Generic { .. }) if left > 0 => {}
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_objects_have_a_bucket_and_a_key() {
        assert!(is_object("s3://backups/monday.phx") && !is_object("/backups/monday.phx"));
        for name in ["s3://backups", "s3://backups/", "s3:///monday.phx", "backups/monday.phx"] {
            assert!(matches!(Object::new(name), Err(Error::Name)), "{name}");
        }
    }
}
