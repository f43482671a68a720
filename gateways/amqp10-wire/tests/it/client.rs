//! A client that is scripted frame by frame, with the server that it talks to.

use bytes::{Buf, Bytes, BytesMut};
use phalanx_amqp10_wire::*;

pub struct Client {
    pub server: Connection,
}

impl Client {
    pub fn new() -> Self {
        Self::with(Settings::default())
    }

    /// Opened with the smallest frame size, and with a session on channel 0.
    pub fn with(settings: Settings) -> Self {
        let mut client = Self::opened(settings, Open { max_frame_size: 512, ..Open::default() });
        client.say(Begin { incoming_window: 1000, ..Begin::default() });
        client.read();
        client
    }

    pub fn opened(settings: Settings, open: Open) -> Self {
        let mut client = Self { server: Connection::new(settings) };
        client.server.receive(&AMQP_HEADER);
        client.say(open);
        client
    }

    pub fn say(&mut self, performative: impl Into<Performative>) -> Vec<Event> {
        self.write(&Frame::new(0, performative))
    }

    pub fn transfer(&mut self, transfer: Transfer, payload: &[u8]) -> Vec<Event> {
        self.write(&Frame { payload: Bytes::copy_from_slice(payload), ..Frame::new(0, transfer) })
    }

    pub fn write(&mut self, frame: &Frame) -> Vec<Event> {
        frame.encode(self.server.input());
        self.events()
    }

    pub fn events(&mut self) -> Vec<Event> {
        std::iter::from_fn(|| self.server.next_event()).collect()
    }

    pub fn frames(&mut self) -> Vec<Frame> {
        frames(&self.server.take_output(), 512)
    }

    pub fn read(&mut self) -> Vec<Performative> {
        self.frames().into_iter().filter_map(|frame| frame.performative).collect()
    }

    /// A link without a response, and the response that would accept it.
    pub fn request(&mut self, attach: Attach) -> (LinkId, Attach) {
        bind!([Event::Attach { link, attach }] = self.say(attach));
        (*link, attach.answer())
    }

    pub fn link(&mut self, handle: u32, role: Role) -> LinkId {
        let (link, answer) = self.request(attach(handle, role));
        assert!(self.server.accept(link, answer));
        self.read();
        link
    }

    #[track_caller]
    pub fn assert_closed_with(&mut self, condition: &str) {
        bind!([.., Performative::Close(Close { error: Some(error) })] = self.read());
        assert_eq!(error.condition, condition, "{error}");
        assert!(self.server.is_closed());
    }
}

/// Binds a slice pattern, or fails and shows what was there.
macro_rules! bind {
    ($pattern:pat = $list:expr) => {
        let list = $list;
        let $pattern = &list[..] else { panic!("unexpected: {list:#?}") };
    };
}
pub(crate) use bind;

/// All links have one name, as those of Proton's blocking client do.
pub fn attach(handle: u32, role: Role) -> Attach {
    let (source, target) = (Some(Source::new("from")), Some(Target::new("to").into()));
    Attach { name: "link".into(), handle, role, source, target, ..Attach::default() }
}

pub fn credit(handle: u32, link_credit: u32) -> Flow {
    Flow { incoming_window: 1000, handle: Some(handle), link_credit: Some(link_credit), ..Flow::default() }
}

pub fn delivery(id: u32) -> Transfer {
    Transfer { delivery_id: Some(id), ..Transfer::default() }
}

/// The frames of one direction of a connection, without its protocol headers.
pub fn frames(bytes: &[u8], max_frame_size: u32) -> Vec<Frame> {
    let mut bytes = BytesMut::from(bytes);
    let mut frames = Vec::new();
    while !bytes.is_empty() {
        if bytes.starts_with(b"AMQP") {
            bytes.advance(AMQP_HEADER.len());
        } else {
            frames.push(Frame::decode(&mut bytes, max_frame_size).unwrap().unwrap());
        }
    }
    frames
}

pub fn unhex(text: &str) -> Bytes {
    let digits: String = text.split_whitespace().collect();
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}
