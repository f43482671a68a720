//! Tests uploads and downloads with a store in this process whose connection is as slow, or as silent, as a
//! test wants.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::{Method, Request, Response, StatusCode, header};
use bytes::Bytes;
use futures::StreamExt as _;
use object_store::ClientOptions;
use object_store::aws::AmazonS3Builder;
use object_store::path::Path;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Semaphore;

use crate::http::SlowConnector;
use crate::{Object, TransferSizes};

/// The time limit for a whole request in the options of each test. The library's default is 30 s.
const TIMEOUT: Duration = Duration::from_millis(200);
const SIZES: TransferSizes = TransferSizes {
    part_bytes: 256 * 1024,
    piece_bytes: 128 * 1024,
    trickle_interval: Duration::from_millis(1),
};

struct Store {
    object: Mutex<Bytes>,
    parts: Mutex<BTreeMap<usize, Bytes>>,
    /// How long each part and piece takes.
    answer_time: Duration,
    /// Number of further requests for parts and pieces that are never answered completely.
    unanswered_left: AtomicUsize,
    /// Number of requests for parts and pieces.
    requests: AtomicUsize,
    /// A part is answered when it gets a permit.
    part_permits: Semaphore,
}

impl Store {
    fn new(takes: Duration) -> Self {
        let object = Mutex::default();
        let parts = Mutex::default();
        let answers = Semaphore::new(Semaphore::MAX_PERMITS);
        Self {
            object,
            parts,
            answer_time: takes,
            unanswered_left: AtomicUsize::new(0),
            requests: AtomicUsize::new(0),
            part_permits: answers,
        }
    }

    /// Starts the server and returns the object in this store.
    async fn serve(self: &Arc<Self>, connector: SlowConnector, sizes: TransferSizes) -> Object {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let routes = Router::new().fallback(answer).with_state(Arc::clone(self));
        tokio::spawn(async move { axum::serve(listener, routes).await });
        #[expect(deprecated, reason = "the other provider is a large C library: see ADR 0013")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let builder =
            AmazonS3Builder::new().with_endpoint(endpoint).with_bucket_name("backups").with_region("here");
        let builder = builder.with_access_key_id("tester").with_secret_access_key("secret");
        let options = ClientOptions::new().with_allow_http(true).with_timeout(TIMEOUT);
        let store = builder.with_client_options(options).with_http_connector(connector).build().unwrap();
        Object { store: Arc::new(store), path: Path::from("monday.phx"), sizes }
    }

    /// Counts a request. Returns whether it is one that is never answered completely.
    fn is_never_answered(&self) -> bool {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.unanswered_left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1))
            .is_ok()
    }

    async fn put_part(&self, number: usize, body: Body) {
        let bytes = to_bytes(body, usize::MAX).await.unwrap();
        if self.is_never_answered() {
            return std::future::pending().await;
        }
        tokio::time::sleep(self.answer_time).await;
        self.part_permits.acquire().await.unwrap().forget();
        self.parts.lock().insert(number, bytes);
    }

    /// Two halves, the second one later or never.
    fn piece(&self, bytes: &Bytes) -> Body {
        let first = bytes.slice(..bytes.len() / 2);
        let second = bytes.slice(bytes.len() / 2..);
        let takes = self.answer_time;
        let is_silent = self.is_never_answered();
        let second = async move {
            if is_silent {
                std::future::pending::<()>().await;
            }
            tokio::time::sleep(takes).await;
            Ok::<_, std::io::Error>(second)
        };
        let first = futures::stream::once(async { Ok(first) });
        Body::from_stream(first.chain(futures::stream::once(second)))
    }
}

async fn answer(State(store): State<Arc<Store>>, request: Request<Body>) -> Response<Body> {
    let query = request.uri().query().unwrap_or_default().to_owned();
    let range = request.headers().get(header::RANGE).map(|range| range.to_str().unwrap().to_owned());
    let response = Response::builder().header(header::ETAG, "\"1\"");
    let response = response.header(header::LAST_MODIFIED, "Wed, 21 Oct 2015 07:28:00 GMT");
    let object = store.object.lock().clone();
    match *request.method() {
        Method::HEAD => response.header(header::CONTENT_LENGTH, object.len()).body(Body::empty()),
        Method::GET => {
            let range = range.as_deref().and_then(|range| range.strip_prefix("bytes=")).unwrap();
            let (first, last) = range.split_once('-').unwrap();
            let (first, last): (usize, usize) = (first.parse().unwrap(), last.parse().unwrap());
            let of = format!("bytes {first}-{last}/{}", object.len());
            let response = response.status(StatusCode::PARTIAL_CONTENT).header(header::CONTENT_RANGE, of);
            let response = response.header(header::CONTENT_LENGTH, last + 1 - first);
            response.body(store.piece(&object.slice(first..=last)))
        }
        Method::PUT => {
            let number = query.split('&').find_map(|pair| pair.strip_prefix("partNumber=")).unwrap();
            store.put_part(number.parse().unwrap(), request.into_body()).await;
            response.body(Body::empty())
        }
        Method::POST if query.starts_with("uploads") => {
            let text =
                "<InitiateMultipartUploadResult><UploadId>7</UploadId></InitiateMultipartUploadResult>";
            response.body(Body::from(text))
        }
        Method::POST => {
            let parts: Vec<Bytes> = std::mem::take(&mut *store.parts.lock()).into_values().collect();
            *store.object.lock() = parts.concat().into();
            let text = "<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>";
            response.body(Body::from(text))
        }
        _ => {
            store.parts.lock().clear();
            response.status(StatusCode::NO_CONTENT).body(Body::empty())
        }
    }
    .unwrap()
}

/// Content in which all parts and pieces differ.
fn content(bytes: usize) -> Vec<u8> {
    (0..bytes / 4).flat_map(|number| (number as u32).to_le_bytes()).collect()
}

async fn upload_all(object: &Object, bytes: &[u8]) {
    let mut upload = object.upload().await.unwrap();
    upload.writer().write_all(bytes).await.unwrap();
    upload.finish().await.unwrap();
}

async fn read(object: &Object) -> Vec<u8> {
    let mut read = Vec::new();
    object.download().await.unwrap().read_to_end(&mut read).await.unwrap();
    read
}

#[tokio::test]
async fn objects_of_every_length_come_back() {
    let store = Arc::new(Store::new(Duration::ZERO));
    let object = store.serve(SlowConnector::default(), SIZES).await;
    for length in [0, 4, SIZES.part_bytes - 4, SIZES.part_bytes, SIZES.part_bytes + 4, 7 * SIZES.part_bytes] {
        let bytes = content(length);
        let mut upload = object.upload().await.unwrap();
        for some in bytes.chunks(100_000) {
            upload.writer().write_all(some).await.unwrap();
            // Parts may arrive before the next one is written.
            tokio::task::yield_now().await;
        }
        upload.finish().await.unwrap();
        assert!(read(&object).await == bytes, "{length} bytes");
    }
}

#[tokio::test]
async fn a_line_may_take_longer_than_any_limit_for_a_request() {
    let store = Arc::new(Store::new(2 * TIMEOUT));
    let object = store.serve(SlowConnector::default(), SIZES).await;
    let bytes = content(5 * SIZES.part_bytes + 4);
    upload_all(&object, &bytes).await;
    assert_eq!(store.requests.swap(0, Ordering::Relaxed), 6, "no part was cut off and sent again");
    assert!(read(&object).await == bytes, "it is what was written");
    assert_eq!(store.requests.load(Ordering::Relaxed), 11, "no piece was cut off and read again");
}

#[tokio::test]
async fn a_line_that_falls_silent_is_left_for_a_new_one() {
    let store = Arc::new(Store::new(Duration::ZERO));
    let connector = SlowConnector { silence_max: Duration::from_millis(500), bytes_per_second_min: u64::MAX };
    let object = store.serve(connector, SIZES).await;
    let bytes = content(2 * SIZES.part_bytes);
    for silences in [1, 2] {
        store.unanswered_left.store(silences, Ordering::Relaxed);
        upload_all(&object, &bytes).await;
        store.unanswered_left.store(silences, Ordering::Relaxed);
        assert!(read(&object).await == bytes, "it is what was written");
    }
}

#[tokio::test]
async fn whoever_writes_gets_rid_of_something_while_all_parts_are_on_their_way() {
    let store = Arc::new(Store { part_permits: Semaphore::new(0), ..Store::new(Duration::ZERO) });
    // A part is larger than what fits between the writer and the parts.
    let sizes = TransferSizes { part_bytes: 4 * 1024 * 1024, ..SIZES };
    let object = store.serve(SlowConnector::default(), sizes).await;
    let bytes = content(4 * sizes.part_bytes);
    let mut upload = object.upload().await.unwrap();
    upload.writer().write_all(&bytes).await.unwrap();
    store.part_permits.add_permits(4);
    upload.finish().await.unwrap();
    assert!(*store.object.lock() == bytes);
}

#[tokio::test]
async fn what_was_not_finished_is_not_there() {
    let store = Arc::new(Store::new(Duration::ZERO));
    let object = store.serve(SlowConnector::default(), SIZES).await;
    upload_all(&object, b"whole").await;
    for is_aborted in [true, false] {
        let mut upload = object.upload().await.unwrap();
        upload.writer().write_all(&content(3 * SIZES.part_bytes)).await.unwrap();
        if is_aborted {
            upload.abort().await.unwrap();
        }
        assert_eq!(read(&object).await, b"whole");
    }
}
