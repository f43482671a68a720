//! Lists and deletes the objects under one prefix of a bucket.

use std::io;
use std::sync::Arc;

use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{ObjectStore as _, ObjectStoreExt as _};

use crate::{Error, open};

/// `s3://BUCKET/` or `s3://BUCKET/PREFIX/`.
#[derive(Debug)]
pub struct Folder {
    store: Arc<AmazonS3>,
    path: Path,
}

impl Folder {
    /// The folder of that name. This does not check whether its bucket exists.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn new(name: &str) -> Result<Self, Error> {
        let (store, path) = open(name)?;
        Ok(Self { store, path })
    }

    /// The name and the size in bytes of each object, without those of folders below.
    ///
    /// # Errors
    /// When the store does not respond, or may not be listed.
    pub async fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let objects = self.store.list_with_delimiter(Some(&self.path)).await?.objects.into_iter();
        Ok(objects.filter_map(|object| Some((object.location.filename()?.to_owned(), object.size))).collect())
    }

    /// Deletes an object that [`Self::list`] has named.
    ///
    /// # Errors
    /// When the store does not respond, or rejects the request.
    pub async fn delete(&self, name: &str) -> io::Result<()> {
        let path: Path = self.path.parts().chain([name.into()]).collect();
        Ok(self.store.delete(&path).await?)
    }
}
