use futures::StreamExt as _;
use futures::channel::mpsc;
use futures::stream::BoxStream;
use phalanx_proto::raft::v1::{ForwardRequest, ForwardResponse, ForwardedAnswer};
use tonic::Status;

use super::*;
use crate::status::{self, Reason};

/// The other end of an open stream.
struct Peer {
    stream: Arc<CallStream>,
    requests: BoxStream<'static, ForwardRequest>,
    responses: mpsc::Sender<Result<ForwardResponse, Status>>,
}

impl Peer {
    async fn open() -> Self {
        let stream = Arc::<CallStream>::default();
        let (responses, received) = mpsc::channel(1);
        let served = Arc::clone(&stream);
        tokio::spawn(async move { served.serve(received).await });
        tokio::task::yield_now().await;
        Self { requests: stream.requests(CancellationToken::new()), stream, responses }
    }

    fn call(&self, bytes: usize) -> Option<PendingCall> {
        Arc::clone(&self.stream).push(ForwardedCall { request: vec![0; bytes].into(), ..Default::default() })
    }
}

#[tokio::test]
async fn calls_share_a_frame_but_not_their_fate() {
    let mut peer = Peer::open().await;
    let [slow, refused, stored] = [1, 2, 3].map(|bytes| peer.call(bytes).unwrap());
    assert_eq!(peer.requests.next().await.unwrap().calls.len(), 3);
    let gone = status::new(Reason::QueueGone, "gone");
    let answers = vec![
        ForwardedAnswer { id: 3, body: "stored".into(), ..Default::default() },
        ForwardedAnswer {
            id: 2,
            code: gone.code().into(),
            body: gone.details().to_vec().into(),
            ..Default::default()
        },
    ];
    peer.responses.try_send(Ok(ForwardResponse { answers })).unwrap();
    assert_eq!(stored.answer().await.unwrap(), "stored");
    assert!(status::has_reason(&refused.answer().await.unwrap_err(), Reason::QueueGone));

    // The stream's error says nothing about its calls, so it must not be mistaken for their rejection.
    peer.responses.try_send(Err(gone)).unwrap();
    assert_eq!(status::reason_of(&slow.answer().await.unwrap_err()), None);
    assert!(peer.call(1).is_none());
}

#[tokio::test]
async fn a_call_that_is_given_up_is_withdrawn_or_cancelled() {
    let mut peer = Peer::open().await;
    let sent = peer.call(1);
    peer.requests.next().await;
    drop([sent, peer.call(1)]);
    assert_eq!(peer.requests.next().await.unwrap(), ForwardRequest { calls: vec![], cancelled: vec![1] });
}

#[tokio::test]
async fn a_peer_that_does_not_read_gets_a_bounded_backlog() {
    let peer = Peer::open().await;
    for (bytes, count) in [(REQUEST_BYTES_MAX, 9), (1, CALLS_MAX)] {
        let calls: Vec<_> = std::iter::from_fn(|| peer.call(bytes)).collect();
        assert_eq!(calls.len(), count);
    }
    let with_roles = ForwardedCall { principal: "r".repeat(8 * 1024), ..Default::default() };
    let calls: Vec<_> = std::iter::from_fn(|| Arc::clone(&peer.stream).push(with_roles.clone())).collect();
    assert_eq!(calls.len(), 129);
}
