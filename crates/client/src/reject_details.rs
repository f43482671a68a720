//! What a consumer says about a message that it rejects.

use bytes::Bytes;
use phalanx_proto::v1;

use crate::error::Error;
use crate::limits::HEADER_NAME_BYTES_MAX;

/// Most headers of one reject.
const HEADERS_MAX: usize = 16;
/// Cause, and names and values of the headers, bytes.
const BYTES_MAX: usize = 4_096;

/// Why a message is rejected, for whoever reads the dead letter. Cause and headers have at most 4,096 bytes
/// together. A cause that does not fit is cut.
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
    /// The dead letter gets the cause as its header `phalanx-dead-letter-cause`, unless it is empty.
    #[must_use]
    pub fn new(cause: impl Into<String>) -> Self {
        Self(Box::new(v1::RejectDetails { cause: cause.into(), ..v1::RejectDetails::default() }))
    }

    /// Sets a header of the dead letter: at most 16, and none whose name begins with `phalanx-`.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.0.headers.insert(name.into(), value.into());
        self
    }

    /// Checks the limits here, because the server would end the consumer's whole stream.
    pub(crate) fn into_wire(mut self) -> Result<Box<v1::RejectDetails>, Error> {
        let v1::RejectDetails { cause, headers } = &mut *self.0;
        let bytes: usize = headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        let count = headers.len();
        if count > HEADERS_MAX || bytes > BYTES_MAX {
            let message = format!(
                "a reject has {count} headers of {bytes} bytes: at most {HEADERS_MAX} of {BYTES_MAX}"
            );
            return Err(Error::Invalid { message });
        }
        let is_bad = |name: &&String| {
            !(1..=HEADER_NAME_BYTES_MAX).contains(&name.len()) || name.starts_with("phalanx-")
        };
        if let Some(name) = headers.keys().find(is_bad) {
            let rule =
                format!("a name has 1 to {HEADER_NAME_BYTES_MAX} bytes, and does not begin with phalanx-");
            return Err(Error::Invalid { message: format!("header {name:?} of a reject: {rule}") });
        }
        cause.truncate(cause.floor_char_boundary(BYTES_MAX - bytes));
        Ok(self.0)
    }
}
