//! The details that a consumer attaches to a message when it rejects it.

use bytes::Bytes;
use phalanx_proto::v1;

use crate::error::Error;
use crate::limits::HEADER_NAME_BYTES_MAX;

/// Maximum number of headers of one reject.
const HEADERS_MAX: usize = 16;
/// Maximum total size of the cause, header names and header values, in bytes.
const BYTES_MAX: usize = 4_096;

/// The reason for rejecting a message, which is stored in the headers of its dead letter.
///
/// The cause and the headers are limited to 4,096 bytes in total. A cause that does not fit is truncated.
///
/// ```
/// # phalanx_memory::example(async |client| {
/// use phalanx_client::RejectDetails;
///
/// let mut consumer = client.consumer("orders").open().await?;
/// let delivery = consumer.next().await.expect("there is one")?;
/// delivery.reject_with(RejectDetails::new("no such street").header("worker", "billing-3")).await?;
/// # Ok(())
/// # });
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct RejectDetails(Box<v1::RejectDetails>);

impl RejectDetails {
    /// Creates details with a cause. Unless the cause is empty, it becomes the dead letter's header
    /// `phalanx-dead-letter-cause`.
    #[must_use]
    pub fn new(cause: impl Into<String>) -> Self {
        Self(Box::new(v1::RejectDetails { cause: cause.into(), ..v1::RejectDetails::default() }))
    }

    /// Sets a header on the dead letter. At most 16 headers are allowed, and their names must not begin with
    /// `phalanx-`.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.0.headers.insert(name.into(), value.into());
        self
    }

    /// Validates the limits in the client, because on a violation the server would end the consumer's stream.
    pub(crate) fn into_wire(mut self) -> Result<Box<v1::RejectDetails>, Error> {
        let v1::RejectDetails { cause, headers } = &mut *self.0;
        let bytes: usize = headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        let count = headers.len();
        if count > HEADERS_MAX || bytes > BYTES_MAX {
            let message = format!(
                "a reject has {count} headers of {bytes} bytes: at most {HEADERS_MAX} headers and {BYTES_MAX} bytes"
            );
            return Err(Error::Invalid { message });
        }
        let is_bad = |name: &&String| {
            !(1..=HEADER_NAME_BYTES_MAX).contains(&name.len()) || name.starts_with("phalanx-")
        };
        if let Some(name) = headers.keys().find(is_bad) {
            let rule = format!(
                "a name must have 1 to {HEADER_NAME_BYTES_MAX} bytes, and must not begin with phalanx-"
            );
            return Err(Error::Invalid { message: format!("header {name:?} of a reject: {rule}") });
        }
        cause.truncate(cause.floor_char_boundary(BYTES_MAX - bytes));
        Ok(self.0)
    }
}
