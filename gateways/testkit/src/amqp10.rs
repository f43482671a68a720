//! An AMQP 1.0 client that sends the frames it is told to. Link `n` has a session of its own, on channel `n`.
#![allow(missing_docs, clippy::unwrap_used)]

use std::collections::HashMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use phalanx_amqp10_wire::{
    AMQP_HEADER, Attach, AttachTarget, Begin, Body, DeliveryState, Detach, Disposition, Error, Flow, Frame,
    Map, Message, Open, Performative, ReceiverSettleMode, Role, SASL_HEADER, SaslCode, SaslInit,
    SenderSettleMode, Source, Target, Transfer, Value,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::timeout;

use crate::PATIENCE;

const WINDOW_FRAMES: u32 = 1 << 30;
const PAYLOAD_BYTES_MAX: usize = 60_000;

pub struct RawClient {
    pub socket: DuplexStream,
    /// Frames that have arrived while another was expected.
    pub skipped: Vec<Frame>,
    input: BytesMut,
    links: Vec<LinkCounts>,
    pairs: HashMap<String, [u16; 2]>,
}

#[derive(Default)]
struct LinkCounts {
    sent: u32,
    sent_frames: u32,
    received: u32,
}

#[derive(Debug)]
pub struct Received {
    pub link: u16,
    pub id: u32,
    pub tag: Bytes,
    pub message: Message,
}

#[derive(Debug)]
pub struct Response {
    pub status: u32,
    /// Empty after a success.
    pub condition: String,
    pub body: Value,
}

/// The fields of the next frame of this kind on a channel.
macro_rules! expect {
    ($client:ident, $channel:expr, $kind:ident) => {
        $client.expect($channel, |performative, _| match performative {
            Performative::$kind(fields) => Some(fields.to_owned()),
            _ => None,
        })
    };
}

impl RawClient {
    pub fn new(socket: DuplexStream) -> Self {
        Self { socket, skipped: Vec::new(), input: BytesMut::new(), links: Vec::new(), pairs: HashMap::new() }
    }

    pub async fn log_in(&mut self, mechanism: &'static str, response: &'static str) -> SaslCode {
        self.exchange_headers(SASL_HEADER).await;
        let init =
            SaslInit { mechanism: mechanism.into(), initial_response: Some(response.into()), hostname: None };
        self.write(Frame::new(0, init)).await;
        expect!(self, 0, SaslOutcome).await.code
    }

    pub async fn open(self, host: &str) -> Self {
        self.open_with(Open { hostname: Some(host.to_owned()), ..Open::default() }).await
    }

    pub async fn open_with(mut self, open: Open) -> Self {
        self.exchange_headers(AMQP_HEADER).await;
        self.write(Frame::new(0, open)).await;
        expect!(self, 0, Open).await;
        self
    }

    pub async fn attach(&mut self, attach: Attach) -> Result<u16, Error> {
        let link = self.begin_attach(attach).await;
        self.attached(link).await.map(|_| link)
    }

    pub async fn begin_attach(&mut self, attach: Attach) -> u16 {
        let link = self.links.len() as u16;
        self.links.push(LinkCounts::default());
        let begin =
            Begin { incoming_window: WINDOW_FRAMES, outgoing_window: WINDOW_FRAMES, ..Begin::default() };
        self.write(Frame::new(link, begin)).await;
        let name = if attach.name.is_empty() { format!("link-{link}") } else { attach.name };
        self.write(Frame::new(link, Attach { name, ..attach })).await;
        link
    }

    /// Attaches another sender in the session of `link`. Its transfers name `link`, and this `handle`.
    pub async fn attach_beside(&mut self, link: u16, handle: u32, attach: Attach) {
        self.write(Frame::new(link, Attach { name: format!("link-{link}-{handle}"), handle, ..attach }))
            .await;
        expect!(self, link, Attach).await;
        expect!(self, link, Flow).await;
    }

    /// Waits for the response, and for the credit of a sender.
    pub async fn attached(&mut self, link: u16) -> Result<Attach, Error> {
        expect!(self, link, Begin).await;
        let answer = *expect!(self, link, Attach).await;
        if answer.source.is_none() && answer.target.is_none() {
            return Err(self.detached(link).await.unwrap());
        }
        if answer.role == Role::Receiver {
            expect!(self, link, Flow).await;
        }
        Ok(answer)
    }

    pub async fn send(&mut self, link: u16, message: &Message) -> DeliveryState {
        let id = self.transfer(link, Transfer::default(), message.to_bytes()).await;
        self.outcome(link, id).await
    }

    /// Fills in the tag and the id, and returns the id without waiting.
    pub async fn transfer(&mut self, link: u16, mut transfer: Transfer, mut payload: Bytes) -> u32 {
        let id = self.links[usize::from(link)].sent;
        self.links[usize::from(link)].sent += 1;
        transfer.delivery_id = Some(id);
        transfer.delivery_tag = Some(id.to_string().into());
        transfer.more = true;
        while transfer.more {
            let part = payload.split_to(payload.len().min(PAYLOAD_BYTES_MAX));
            transfer.more = !payload.is_empty();
            self.links[usize::from(link)].sent_frames += 1;
            self.write(Frame { payload: part, ..Frame::new(link, transfer.clone()) }).await;
        }
        id
    }

    pub async fn outcome(&mut self, link: u16, id: u32) -> DeliveryState {
        let covering = self.expect(link, |performative, _| match performative {
            Performative::Disposition(range)
                if (range.first..=range.last.unwrap_or(range.first)).contains(&id) =>
            {
                Some(range.clone())
            }
            _ => None,
        });
        let disposition = covering.await;
        if disposition.last.is_some_and(|last| last != disposition.first) {
            self.skipped.push(Frame::new(link, disposition.clone()));
        }
        disposition.state.unwrap()
    }

    /// Allows `credit` messages beyond those that [`Self::receive`] has returned.
    pub async fn flow(&mut self, link: u16, credit: u32, drain: bool) {
        let counts = &self.links[usize::from(link)];
        let flow = Flow {
            next_incoming_id: Some(0),
            incoming_window: WINDOW_FRAMES,
            next_outgoing_id: counts.sent_frames,
            outgoing_window: WINDOW_FRAMES,
            handle: Some(0),
            delivery_count: Some(counts.received),
            link_credit: Some(credit),
            drain,
            ..Flow::default()
        };
        self.write(Frame::new(link, flow)).await;
    }

    /// The messages that are there, up to `credit`.
    pub async fn drain(&mut self, link: u16, credit: u32) -> Vec<Received> {
        self.flow(link, credit, true).await;
        let answer = expect!(self, link, Flow).await;
        let is_message = |frame: &Frame| frame.channel == link && !frame.payload.is_empty();
        let mut received = Vec::new();
        while self.skipped.iter().any(is_message) {
            received.push(self.receive(link).await);
        }
        self.links[usize::from(link)].received = answer.delivery_count.unwrap();
        received
    }

    pub async fn receive(&mut self, link: u16) -> Received {
        let part = |performative: &Performative, payload: &Bytes| match performative {
            Performative::Transfer(transfer) => Some((transfer.clone(), payload.to_vec())),
            _ => None,
        };
        let (mut first, mut payload) = self.expect(link, part).await;
        while first.more {
            let (next, more) = self.expect(link, part).await;
            first.more = next.more;
            payload.extend(more);
        }
        self.links[usize::from(link)].received += 1;
        let message = Message::decode(&payload.into()).unwrap();
        Received { link, id: first.delivery_id.unwrap(), tag: first.delivery_tag.unwrap(), message }
    }

    /// Returns the server's outcome.
    pub async fn settle(&mut self, received: &Received, state: DeliveryState) -> DeliveryState {
        let disposition = Disposition {
            role: Role::Receiver,
            first: received.id,
            state: Some(state),
            ..Disposition::default()
        };
        self.write(Frame::new(received.link, disposition)).await;
        self.outcome(received.link, received.id).await
    }

    /// `operation` is without `com.microsoft:`.
    pub async fn manage(&mut self, entity: &str, operation: &str, body: Map) -> Response {
        let properties = Map::new().with("operation", format!("com.microsoft:{operation}"));
        self.request(&format!("{entity}/$management"), properties, body.into(), None).await
    }

    pub async fn request(
        &mut self,
        node: &str,
        properties: Map,
        body: Value,
        state: Option<DeliveryState>,
    ) -> Response {
        if !self.pairs.contains_key(node) {
            let pair = [self.attach(sender(node)).await.unwrap(), self.attach(receiver(node)).await.unwrap()];
            self.pairs.insert(node.to_owned(), pair);
        }
        let [requests, responses] = self.pairs[node];
        let request =
            Message { application_properties: properties, body: Body::Value(body), ..Message::default() };
        self.transfer(requests, Transfer { state, ..Transfer::default() }, request.to_bytes()).await;
        self.flow(responses, 1, false).await;
        let Message { application_properties: found, body, .. } = self.receive(responses).await.message;
        let Body::Value(body) = body else { panic!("{body:?}") };
        let condition = found.get("errorCondition").or(found.get("error-condition"));
        Response {
            status: found.get("statusCode").or(found.get("status-code")).unwrap().as_u32().unwrap(),
            condition: condition.and_then(Value::as_str).unwrap_or_default().to_owned(),
            body,
        }
    }

    pub async fn detach(&mut self, link: u16) {
        self.write(Frame::new(link, Detach { closed: true, ..Detach::default() })).await;
        assert_eq!(self.detached(link).await, None);
    }

    pub async fn detached(&mut self, link: u16) -> Option<Error> {
        expect!(self, link, Detach).await.error
    }

    /// Sends only heartbeats for this time.
    pub async fn idle(&mut self, time: Duration) {
        for _ in 0..time.as_secs() {
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.write(Frame { channel: 0, performative: None, payload: Bytes::new() }).await;
        }
        tokio::time::sleep(Duration::from_nanos(time.subsec_nanos().into())).await;
    }

    pub async fn closed(&mut self) -> Option<Error> {
        expect!(self, 0, Close).await.error
    }

    pub async fn write(&mut self, frame: Frame) {
        let mut bytes = BytesMut::new();
        frame.encode(&mut bytes);
        self.socket.write_all(&bytes).await.unwrap();
    }

    pub async fn read(&mut self) -> Frame {
        loop {
            if let Some(frame) = Frame::decode(&mut self.input, u32::MAX).unwrap() {
                return frame;
            }
            let read = timeout(PATIENCE, self.socket.read_buf(&mut self.input)).await;
            assert!(matches!(read, Ok(Ok(1..))), "{read:?} after {:?}", self.skipped.last());
        }
    }

    /// Takes the first frame of a channel that `pick` wants.
    pub async fn expect<T>(&mut self, channel: u16, pick: impl Fn(&Performative, &Bytes) -> Option<T>) -> T {
        let mut position = 0;
        loop {
            if position == self.skipped.len() {
                let frame = self.read().await;
                self.skipped.push(frame);
            }
            let frame = &self.skipped[position];
            let performative = frame.performative.as_ref().filter(|_| frame.channel == channel);
            if let Some(picked) = performative.and_then(|performative| pick(performative, &frame.payload)) {
                self.skipped.remove(position);
                return picked;
            }
            position += 1;
        }
    }

    async fn exchange_headers(&mut self, header: [u8; 8]) {
        self.socket.write_all(&header).await.unwrap();
        let mut answer = [0; 8];
        self.socket.read_exact(&mut answer).await.unwrap();
        assert_eq!(answer, header);
    }
}

pub fn sender(address: &str) -> Attach {
    Attach {
        role: Role::Sender,
        source: Some(Source::default()),
        target: Some(AttachTarget::Target(Target::new(address))),
        ..Attach::default()
    }
}

/// The attach of a receiver that gets its messages unsettled. The server responds to each outcome.
pub fn receiver(address: &str) -> Attach {
    Attach {
        role: Role::Receiver,
        snd_settle_mode: SenderSettleMode::Unsettled,
        rcv_settle_mode: ReceiverSettleMode::Second,
        source: Some(Source::new(address)),
        target: Some(AttachTarget::Target(Target::default())),
        ..Attach::default()
    }
}

pub fn message(body: &str) -> Message {
    Message { body: Body::Data(vec![Bytes::from(body.to_owned())]), ..Message::default() }
}
