use phalanx_amqp10_wire::*;

use crate::client::{Client, attach, bind, delivery, unhex};

fn requiring_plain(header: &[u8]) -> Client {
    let settings =
        Settings { sasl_mechanisms: vec!["PLAIN".into()], sasl_required: true, ..Settings::default() };
    let mut server = Connection::new(settings);
    server.receive(header);
    Client { server }
}

fn plain(response: &'static str) -> SaslInit {
    SaslInit { mechanism: "PLAIN".into(), initial_response: Some(response.into()), hostname: None }
}

#[test]
fn pipelined_frames_are_read_only_after_authentication() {
    for code in [SaslCode::Ok, SaslCode::Auth] {
        let mut client = requiring_plain(&SASL_HEADER);
        bind!([Event::Sasl(init)] = client.say(plain("\0ann\0secret")));
        assert_eq!(init.plain(), Some(("ann", "secret")));
        client.server.receive(&AMQP_HEADER);
        assert_eq!(client.say(Open::default()), []);
        client.server.answer_sasl(code);
        bind!([event] = client.events());
        assert_eq!(matches!(event, Event::Open(_)), code == SaslCode::Ok);
        assert_eq!(client.read()[1], SaslOutcome { code, additional_data: None }.into());
    }
}

#[test]
fn sasl_cannot_be_skipped() {
    let not_offered = SaslInit { mechanism: "ANONYMOUS".into(), ..SaslInit::default() };
    bind!([Event::Closed { .. }] = requiring_plain(&SASL_HEADER).say(not_offered));
    bind!([Event::Closed { .. }] = requiring_plain(&SASL_HEADER).say(Open::default()));
    assert_eq!(plain("root\0ann\0secret").plain(), None);
    for header in [&AMQP_HEADER[..], b"AMQP\0\0\x09\x01", b"G"] {
        let mut client = requiring_plain(header);
        bind!([Event::Closed { .. }] = client.events());
        assert_eq!(client.server.take_output(), SASL_HEADER[..]);
    }
}

#[test]
fn plain_without_an_initial_response_is_asked_for_it() {
    let mut client = requiring_plain(&SASL_HEADER);
    client.say(SaslInit { initial_response: None, ..plain("") });
    bind!([_, Performative::SaslChallenge(_)] = client.read());
    assert_eq!(client.say(SaslResponse { response: "\0a\0b".into() }), [Event::Sasl(plain("\0a\0b"))]);
}

#[test]
fn an_open_with_impossible_limits_gets_an_open_and_a_close() {
    for open in
        [Open { max_frame_size: 511, ..Open::default() }, Open { idle_time_out: Some(1), ..Open::default() }]
    {
        let mut client = Client::opened(Settings::default(), open);
        bind!([Performative::Open(_), Performative::Close(Close { error: Some(_) })] = client.read());
    }
}

#[test]
fn a_malformed_frame_closes_the_connection_at_once() {
    for (hex, condition) in [
        ("00010001", condition::FRAMING_ERROR),
        ("00000007", condition::FRAMING_ERROR),
        ("00000008 01 00 0000", condition::FRAMING_ERROR),
        ("00000008 03 00 0000", condition::FRAMING_ERROR),
        ("0000000c 02 01 0000 005317 45", condition::FRAMING_ERROR),
        ("0000000c 02 00 0000 005314 45", condition::DECODE_ERROR),
    ] {
        let mut client = Client::new();
        client.server.receive(&unhex(hex));
        bind!([Event::Closed { by_peer: false, .. }] = client.events());
        client.assert_closed_with(condition);
    }
}

#[test]
fn a_frame_out_of_place_closes_the_connection() {
    for (frame, condition) in [
        (Frame::new(0, Open::default()), condition::ILLEGAL_STATE),
        (Frame::new(0, Begin::default()), condition::ILLEGAL_STATE),
        (Frame::new(u16::MAX, Begin::default()), condition::FRAMING_ERROR),
        (Frame::new(1, Flow::default()), condition::ILLEGAL_STATE),
        (Frame::new(0, attach(0, Role::Sender)), condition::HANDLE_IN_USE),
        (Frame::new(0, attach(u32::MAX, Role::Sender)), condition::FRAMING_ERROR),
        (Frame::new(0, Transfer::default()), condition::INVALID_FIELD),
        (Frame::new(0, Transfer { handle: 1, ..delivery(0) }), condition::ILLEGAL_STATE),
        (Frame::new(0, Transfer { handle: 2, ..delivery(0) }), condition::UNATTACHED_HANDLE),
        (
            Frame::new(0, Disposition { first: 5, last: Some(3), ..Disposition::default() }),
            condition::INVALID_FIELD,
        ),
    ] {
        let mut client = Client::new();
        client.link(0, Role::Sender);
        client.link(1, Role::Receiver);
        client.write(&frame);
        client.assert_closed_with(condition);
    }
}

#[test]
fn a_frame_comes_within_half_of_the_clients_idle_time_out() {
    let mut client =
        Client::opened(Settings::default(), Open { idle_time_out: Some(2000), ..Open::default() });
    let (mut now_ms, mut heard_ms) = (0, 0);
    while now_ms < 10_000 {
        let wait_ms = client.server.tick(now_ms);
        assert!(now_ms - heard_ms <= 1000);
        if !client.frames().is_empty() {
            heard_ms = now_ms;
        }
        now_ms += wait_ms;
    }
}

#[test]
fn a_client_is_closed_after_twice_the_idle_time_out_of_silence() {
    let mut client = Client::with(Settings { idle_time_out_ms: 1000, ..Settings::default() });
    client.server.tick(0);
    client.write(&Frame::default());
    client.server.tick(2000);
    client.server.tick(3999);
    assert!(!client.server.is_closed());
    client.server.tick(4000);
    client.assert_closed_with(condition::CONNECTION_FORCED);
}
