//! Lets fetched messages reach a caller in the node's own process without being encoded and copied.

use std::sync::{Arc, Mutex, PoisonError};

use crate::v1;

/// An extension of one `Logs.Fetch` request. Extensions never cross a socket, so a node in another process
/// does not see it, and leaves the messages in its response.
#[derive(Clone, Debug, Default)]
pub struct FetchHandover(Arc<Mutex<Vec<v1::FetchedMessage>>>);

impl FetchHandover {
    /// Takes the messages out of a response that the node is about to encode.
    pub fn take_from(&self, response: &mut v1::FetchResponse) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = std::mem::take(&mut response.messages);
    }

    /// Puts them back into the response that the caller has decoded.
    pub fn put_into(&self, response: &mut v1::FetchResponse) {
        let mut messages = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        response.messages.append(&mut messages);
    }
}
