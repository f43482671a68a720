//! The handshake up to `open`: protocol headers (section 2.2) and SASL (section 5.3).

use bytes::Buf;

use super::session::NumberPool;
use super::{Connection, Event, out_of_place};
use crate::limits::{IDLE_TIME_OUT_MS_MIN, MIN_MAX_FRAME_SIZE};
use crate::{
    AMQP_HEADER, Error, Open, Performative, SASL_HEADER, SaslChallenge, SaslCode, SaslInit, SaslMechanisms,
    SaslOutcome, condition,
};

/// What the connection is waiting for during the handshake, until `Opened`.
#[derive(PartialEq)]
pub(super) enum Phase {
    Header {
        authenticated: bool,
    },
    SaslInit,
    /// The credentials of PLAIN, which were not in the init.
    SaslResponse {
        hostname: Option<String>,
    },
    /// Waiting for the call of `answer_sasl`.
    Authenticating,
    Open,
    /// Waiting for the call of `answer_open`.
    Opening,
    Opened,
    Closed,
}

impl Connection {
    /// Responds to [`Event::Sasl`]. Any code but `Ok` closes the connection.
    pub fn answer_sasl(&mut self, code: SaslCode) {
        if self.phase != Phase::Authenticating {
            return;
        }
        self.output.frame(0, SaslOutcome { code, additional_data: None }.into());
        if code == SaslCode::Ok {
            self.phase = Phase::Header { authenticated: true };
        } else {
            self.close(Some(Error::new(condition::UNAUTHORIZED_ACCESS, "SASL authentication failed")));
        }
    }

    /// Responds to [`Event::Open`], unless that is done. [`Self::close`] refuses it.
    pub fn answer_open(&mut self) {
        if self.phase == Phase::Opening {
            self.write_open();
        }
    }

    pub(super) fn read_header(&mut self, authenticated: bool) -> Result<bool, Error> {
        let header = &self.input[..self.input.len().min(AMQP_HEADER.len())];
        let sasl_offered = !authenticated && !self.settings.sasl_mechanisms.is_empty();
        let is_sasl = sasl_offered && SASL_HEADER.starts_with(header);
        let is_amqp = (authenticated || !self.settings.sasl_required) && AMQP_HEADER.starts_with(header);
        if !is_sasl && !is_amqp {
            // The response to a header that is not accepted is one that would be.
            self.output.header(if sasl_offered { SASL_HEADER } else { AMQP_HEADER });
            let expected = if sasl_offered { "AMQP 1.0 with SASL" } else { "AMQP 1.0" };
            return Err(Error::new(condition::FRAMING_ERROR, format!("expected the header of {expected}")));
        }
        if header.len() < AMQP_HEADER.len() {
            return Ok(false);
        }
        self.input.advance(AMQP_HEADER.len());
        if is_sasl {
            let sasl_server_mechanisms = self.settings.sasl_mechanisms.clone();
            self.output.header(SASL_HEADER);
            self.output.frame(0, SaslMechanisms { sasl_server_mechanisms }.into());
            self.phase = Phase::SaslInit;
        } else {
            self.output.header(AMQP_HEADER);
            self.phase = Phase::Open;
        }
        Ok(true)
    }

    pub(super) fn on_handshake(&mut self, performative: Performative) -> Result<(), Error> {
        match (&mut self.phase, performative) {
            (Phase::SaslInit, Performative::SaslInit(init)) => self.on_sasl_init(init),
            (Phase::SaslResponse { hostname }, Performative::SaslResponse(response)) => {
                let init = SaslInit {
                    mechanism: "PLAIN".into(),
                    initial_response: Some(response.response),
                    hostname: hostname.take(),
                };
                self.on_sasl_init(init);
            }
            (Phase::Open, Performative::Open(open)) => self.on_open(open)?,
            (_, other) => return Err(out_of_place(&other)),
        }
        Ok(())
    }

    pub(super) fn write_open(&mut self) {
        let open = Open {
            container_id: self.settings.container_id.clone(),
            max_frame_size: self.settings.max_frame_size,
            channel_max: self.settings.channel_max,
            idle_time_out: Some(self.settings.idle_time_out_ms).filter(|time_ms| *time_ms > 0),
            offered_capabilities: self.settings.offered_capabilities.clone(),
            properties: self.settings.properties.clone(),
            ..Open::default()
        };
        self.output.frame(0, open.into());
        self.phase = Phase::Opened;
    }

    fn on_sasl_init(&mut self, init: SaslInit) {
        self.phase = Phase::Authenticating;
        if !self.settings.sasl_mechanisms.contains(&init.mechanism) {
            self.answer_sasl(SaslCode::Auth);
        } else if init.mechanism == "PLAIN" && init.initial_response.is_none() {
            // RFC 4422, section 5: an empty challenge asks for the initial response.
            self.output.frame(0, SaslChallenge::default().into());
            self.phase = Phase::SaslResponse { hostname: init.hostname };
        } else {
            self.events.push_back(Event::Sasl(init));
        }
    }

    fn on_open(&mut self, open: Box<Open>) -> Result<(), Error> {
        if open.max_frame_size < MIN_MAX_FRAME_SIZE {
            let description = format!("max-frame-size must be at least {MIN_MAX_FRAME_SIZE}");
            return Err(Error::new(condition::INVALID_FIELD, description));
        }
        let idle_time_out_ms = open.idle_time_out.unwrap_or(0);
        if (1..IDLE_TIME_OUT_MS_MIN).contains(&idle_time_out_ms) {
            let description = format!("idle-time-out must be at least {IDLE_TIME_OUT_MS_MIN} ms");
            return Err(Error::new(condition::INVALID_FIELD, description));
        }
        self.heartbeat.peer_time_out_ms = idle_time_out_ms;
        self.output.max_frame_size = open.max_frame_size as usize;
        self.free_channels = NumberPool::up_to(open.channel_max.into());
        self.phase = Phase::Opening;
        if !self.settings.defers_open {
            self.write_open();
        }
        self.events.push_back(Event::Open(open));
        Ok(())
    }
}
