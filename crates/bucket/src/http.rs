//! An HTTP client for slow connections: a request has no timeout while it makes progress, and fails when the
//! server goes silent.

use std::io;
use std::pin::Pin;
use std::time::Duration;

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};

/// A request is retried if the store sends nothing for this long.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Requests up to this size are sent quickly on any connection, bytes.
const SMALL_BYTES_MAX: u64 = 64 * 1024;
/// The slowest connection on which a large request has enough time, bytes per second.
const BYTES_PER_SECOND_MIN: u64 = 16 * 1024;

/// Creates clients without a time limit for a whole request, whatever the options say.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SlowConnector {
    /// The idle timeout. Only tests change it from [`SILENCE_MAX`].
    pub(crate) silence_max: Duration,
    /// The slowest supported upload rate. Only tests change it from [`BYTES_PER_SECOND_MIN`].
    pub(crate) bytes_per_second_min: u64,
}

impl Default for SlowConnector {
    fn default() -> Self {
        Self { silence_max: SILENCE_MAX, bytes_per_second_min: BYTES_PER_SECOND_MIN }
    }
}

impl HttpConnector for SlowConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let connector = ReqwestConnector::default();
        let options = options.clone().with_timeout_disabled();
        let reading = connector.connect(&options.clone().with_read_timeout(self.silence_max))?;
        let sending = connector.connect(&options.with_read_timeout_disabled())?;
        Ok(HttpClient::new(SlowClient { small_requests: reading, large_requests: sending, limits: *self }))
    }
}

#[derive(Debug)]
struct SlowClient {
    /// Ends a request when nothing is received for a while.
    small_requests: HttpClient,
    /// For large requests: while they are sent, nothing is received, which the client above would take for
    /// silence. TCP ends a connection on which nothing is acknowledged.
    large_requests: HttpClient,
    limits: SlowConnector,
}

impl HttpService for SlowClient {
    fn call<'a, 'b>(
        &'a self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'b>>
    where
        'a: 'b,
        Self: 'b,
    {
        let bytes = request.body().content_length() as u64;
        if bytes <= SMALL_BYTES_MAX {
            return Box::pin(self.small_requests.execute(request));
        }
        let SlowConnector { silence_max, bytes_per_second_min } = self.limits;
        let time_max = silence_max + Duration::from_secs(bytes / bytes_per_second_min);
        Box::pin(async move {
            let answer = tokio::time::timeout(time_max, self.large_requests.execute(request)).await;
            answer.unwrap_or_else(|_| {
                let text =
                    format!("no response to a request of {bytes} bytes within {} s", time_max.as_secs());
                Err(HttpError::new(HttpErrorKind::Timeout, io::Error::new(io::ErrorKind::TimedOut, text)))
            })
        })
    }
}
