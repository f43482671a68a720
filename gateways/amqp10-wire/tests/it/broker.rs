//! The server against which the golden files were recorded: it has three messages, and takes any token.

use std::collections::VecDeque;

use bytes::Bytes;
use phalanx_amqp10_wire::*;

pub struct Broker {
    connection: Connection,
    queue: VecDeque<Bytes>,
    receiver: Option<LinkId>,
    cbs_receiver: Option<LinkId>,
    pub events: Vec<Event>,
}

impl Broker {
    pub fn new() -> Self {
        let sasl_mechanisms = vec!["PLAIN".into(), "ANONYMOUS".into()];
        // Small frames make the clients split a message.
        let connection =
            Connection::new(Settings { sasl_mechanisms, max_frame_size: 512, ..Settings::default() });
        let message = |id: &str, body: String| Message {
            header: Some(Header::default()),
            properties: Some(Properties { message_id: Some(id.into()), ..Properties::default() }),
            body: Body::Data(vec![body.into()]),
            ..Message::default()
        };
        let messages = [message("1", "y".repeat(600)), message("2", "b".into()), message("3", "c".into())];
        Self {
            connection,
            queue: messages.iter().map(Message::to_bytes).collect(),
            receiver: None,
            cbs_receiver: None,
            events: Vec::new(),
        }
    }

    pub fn respond(&mut self, input: &[u8]) -> Vec<u8> {
        let mut output = Vec::new();
        self.connection.receive(input);
        while let Some(event) = self.connection.next_event() {
            self.events.push(event.clone());
            self.handle(event);
            // After each event, so that what is merged does not depend on how the input was cut.
            output.extend_from_slice(&self.connection.take_output());
        }
        output.extend_from_slice(&self.connection.take_output());
        output
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Sasl(_) => self.connection.answer_sasl(SaslCode::Ok),
            Event::Attach { link, attach } => self.attach(link, &attach),
            Event::Transfer { delivery, state, payload, .. } => {
                let outcome = match (self.outcome(&payload), state) {
                    (outcome, Some(DeliveryState::Transactional { txn_id, .. })) => {
                        DeliveryState::Transactional { txn_id, outcome: Some(outcome.into()) }
                    }
                    (outcome, _) => outcome,
                };
                self.connection.settle(delivery, outcome);
            }
            Event::Disposition { delivery, state: Some(DeliveryState::Rejected(_)), .. } => {
                self.connection.settle(delivery, DeliveryState::Rejected(None));
            }
            Event::Disposition { delivery, state: Some(state), .. } => {
                self.connection.settle(delivery, state)
            }
            Event::Detached { link, .. } => self.connection.answer_detach(link),
            _ => {}
        }
        let Some(link) = self.receiver else { return };
        while self.connection.credit(link) > 0
            && let Some(payload) = self.queue.pop_front()
        {
            self.connection.send(link, vec![self.queue.len() as u8; 16].into(), false, payload).unwrap();
        }
        self.connection.drained(link);
    }

    fn attach(&mut self, link: LinkId, attach: &Attach) {
        if attach.target_address().is_some_and(|address| address.ends_with("missing")) {
            return self.connection.refuse(link, Error::new(condition::NOT_FOUND, "it could not be found"));
        }
        self.connection.accept(link, attach.answer());
        match (attach.role, attach.source_address()) {
            (Role::Sender, _) => self.connection.add_credit(link, 100),
            (Role::Receiver, Some("$cbs")) => self.cbs_receiver = Some(link),
            (Role::Receiver, _) => self.receiver = Some(link),
        }
    }

    fn outcome(&mut self, payload: &Bytes) -> DeliveryState {
        let message = Message::decode(payload).unwrap();
        match TransactionRequest::from_message(&message) {
            Ok(TransactionRequest::Declare { .. }) => {
                return DeliveryState::Declared { txn_id: "txn".into() };
            }
            Ok(TransactionRequest::Discharge { .. }) => {}
            Err(_) if message.application_properties.get("operation").is_some() => {
                let correlation_id = message.properties.unwrap().message_id;
                let response = Message {
                    properties: Some(Properties { correlation_id, ..Properties::default() }),
                    application_properties: Map::new()
                        .with("status-code", 200)
                        .with("status-description", "OK"),
                    body: Body::Value(Value::Null),
                    ..Message::default()
                };
                self.connection
                    .send_or_wait(self.cbs_receiver.unwrap(), "r".into(), true, response.to_bytes())
                    .unwrap();
            }
            Err(_) => {}
        }
        DeliveryState::Accepted
    }
}
