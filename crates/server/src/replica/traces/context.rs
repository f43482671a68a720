//! Extracts the W3C trace context from a stored message.

use bytes::Bytes;
use prost::Message as _;

/// The flag `sampled` of a trace context.
const SAMPLED: u8 = 1;

/// Identifies the sender's span in a sampled trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext {
    /// Id of the whole trace, not 0.
    pub trace_id: u128,
    /// Id of the sender's span, not 0.
    pub span_id: u64,
}

/// The only field of a `phalanx.v1.Message` that is needed here. Decoding skips all others.
#[derive(Clone, PartialEq, prost::Message)]
struct Envelope {
    #[prost(string, tag = "8")]
    traceparent: String,
}

impl TraceContext {
    /// Extracts the context from an encoded `phalanx.v1.Message`. Returns `None` unless it has a valid
    /// `traceparent` with the flag `sampled`.
    #[must_use]
    pub fn from_payload(payload: &Bytes) -> Option<Self> {
        let Envelope { traceparent } = Envelope::decode(payload.clone()).ok()?;
        Self::parse(&traceparent)
    }

    /// Parses version 00 of W3C Trace Context, section 3.2: `00-<trace id>-<parent id>-<flags>`.
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix("00-")?.split('-');
        let mut digits = |length: usize| {
            let part = parts.next().filter(|part| part.len() == length)?;
            u128::from_str_radix(part, 16).ok()
        };
        let trace_id = digits(32)?;
        let span_id = digits(16)? as u64;
        let flags = digits(2)? as u8;
        let is_recorded = trace_id != 0 && span_id != 0 && flags & SAMPLED != 0;
        is_recorded.then_some(Self { trace_id, span_id })
    }
}

#[cfg(test)]
mod tests {
    use phalanx_proto::v1;

    use super::*;

    #[test]
    fn only_what_is_recorded_is_followed() {
        let of = |traceparent: &str| {
            let message = v1::Message { traceparent: traceparent.into(), ..v1::Message::default() };
            TraceContext::from_payload(&message.encode_to_vec().into())
        };
        let ids = "4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7";
        let expected = TraceContext {
            trace_id: 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736,
            span_id: 0x00f0_67aa_0ba9_02b7,
        };
        assert_eq!(of(&format!("00-{ids}-01")), Some(expected));
        for other in ["", "t", &format!("00-{ids}-00"), &format!("00-{ids}"), &format!("00-{}-01", &ids[1..])]
        {
            assert_eq!(of(other), None, "{other}");
        }
    }
}
