//! A request to an HTTP endpoint, with the headers of SNS.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode};
use phalanx_gateway::push::{Endpoint, PushError};
use phalanx_gateway::relay::{self, RequestBody};

use crate::gateway::State;
use crate::sns::subscription::Subscription;

/// Time for an endpoint to respond, as in SNS.
const RESPONSE_WAIT: Duration = Duration::from_secs(15);

pub(in crate::sns) struct Request {
    headers: HeaderMap,
    body: Bytes,
}

impl Request {
    pub(in crate::sns) fn new(
        subscription: &Subscription,
        message_type: &str,
        message_id: &str,
        content_type: &str,
        body: Bytes,
    ) -> Self {
        let mut request = Self { headers: HeaderMap::new(), body };
        request.add_header("content-type", content_type);
        // Endpoints and their firewalls recognise notifications by it.
        request.add_header("user-agent", "Amazon Simple Notification Service Agent");
        request.add_header("accept-encoding", "gzip,deflate");
        request.add_header("connection", "Keep-Alive");
        request.add_header("x-amz-sns-message-type", message_type);
        request.add_header("x-amz-sns-message-id", message_id);
        request.add_header("x-amz-sns-topic-arn", &subscription.topic_arn);
        request
    }

    /// A value that HTTP does not allow is left out.
    pub(super) fn add_header(&mut self, name: &'static str, value: &str) {
        if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
            self.headers.insert(name, value);
        }
    }

    pub(in crate::sns) async fn post(&self, state: &State, endpoint: &Endpoint) -> Result<(), PushError> {
        state.sns.poster.pusher().post(endpoint, self.headers.clone(), self.body.clone(), RESPONSE_WAIT).await
    }
}

impl From<Request> for relay::Request {
    fn from(Request { headers, body }: Request) -> Self {
        Self { headers, body: RequestBody::default().plain(body), time_limit: RESPONSE_WAIT }
    }
}

/// SNS takes all other responses for permanent failures.
pub(in crate::sns) fn is_retried(error: &PushError) -> bool {
    match error {
        PushError::Status(status) => status.is_server_error() || *status == StatusCode::TOO_MANY_REQUESTS,
        _ => true,
    }
}
