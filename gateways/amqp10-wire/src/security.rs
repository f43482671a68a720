//! Part 5 of the specification: the frames of SASL.

use bytes::Bytes;

use crate::Symbol;
use crate::types::composite::{choices, composite};

composite! {
    /// What the server offers, most preferred first.
    SaslMechanisms = SASL_MECHANISMS {
        sasl_server_mechanisms: Vec<Symbol>,
    }
}

composite! {
    /// The client's choice. It may hold a password, so it must not be logged.
    SaslInit = SASL_INIT {
        mechanism: Symbol,
        initial_response: Option<Bytes>,
        hostname: Option<String>,
    }
}

composite! {
    SaslChallenge = SASL_CHALLENGE {
        challenge: Bytes,
    }
}

composite! {
    SaslResponse = SASL_RESPONSE {
        response: Bytes,
    }
}

composite! {
    SaslOutcome = SASL_OUTCOME {
        code: SaslCode,
        additional_data: Option<Bytes>,
    }
}

choices! {
    /// The result of authentication.
    SaslCode {
        Ok = 0,
        /// The credentials are wrong.
        #[default]
        Auth = 1,
        Sys = 2,
        SysPerm = 3,
        SysTemp = 4,
    }
}

impl SaslInit {
    /// User and password, if this is well-formed PLAIN (RFC 4616) that does not ask to act as another user.
    pub fn plain(&self) -> Option<(&str, &str)> {
        let response = str::from_utf8(self.initial_response.as_ref()?).ok()?;
        let (acting_as, credentials) = response.split_once('\0')?;
        let (user, password) = credentials.split_once('\0')?;
        (self.mechanism == "PLAIN" && (acting_as.is_empty() || acting_as == user)).then_some((user, password))
    }
}
