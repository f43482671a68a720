//! `health/checks/certificate-expiration`. The certificates of the node and of the gateways are checked for
//! each listener.

use std::time::SystemTime;

use chrono::DateTime;
use phalanx_client::unix_ms;
use serde_json::{Value, json};
use x509_parser::pem::Pem;

use super::call::Call;
use super::reply::{ApiError, Result};

const DAY_S: i64 = 24 * 3_600;
const YEAR_S: i64 = 365 * DAY_S;

/// The listeners that have a certificate or an authority which expires within this time.
pub(super) fn expiring_listeners(call: &Call<'_>, count: &str, unit: &str) -> Result<Vec<Value>> {
    let span_s = parse_span_s(count, unit)
        .ok_or_else(|| ApiError::bad_request("the time must be a number of days, weeks, months or years"))?;
    let Some(certificates) = call.gateway.callers().directory().node_certificates() else {
        return Ok(Vec::new());
    };
    let limit_s = (unix_ms(SystemTime::now()) / 1_000) as i64 + span_s;
    let of_chain = expiries_before(&certificates.chain_pem, limit_s);
    let of_authorities = expiries_before(&certificates.authorities_pem, limit_s);
    if of_chain.is_empty() && of_authorities.is_empty() {
        return Ok(Vec::new());
    }
    let listeners = call.gateway.settings().listeners.iter().map(|(protocol, address)| {
        json!({
            "node": call.node_name(), "protocol": protocol, "interface": address.ip(), "port": address.port(),
            "certfile_expires_on": of_chain, "cacertfile_expires_on": of_authorities,
        })
    });
    Ok(listeners.collect())
}

fn parse_span_s(count: &str, unit: &str) -> Option<i64> {
    let unit_s = match unit.to_ascii_lowercase().as_str() {
        "days" => DAY_S,
        "weeks" => 7 * DAY_S,
        "months" => YEAR_S / 12,
        "years" => YEAR_S,
        _ => return None,
    };
    Some(i64::from(count.parse::<u32>().ok()?) * unit_s)
}

/// Returns the expiry times before the limit, in UTC. An unreadable certificate is listed too, since it
/// cannot be shown to be valid.
fn expiries_before(pem: &[u8], limit_s: i64) -> Vec<String> {
    let mut expiries = Vec::new();
    // The parser refuses comments that are not UTF-8.
    for block in Pem::iter_from_buffer(String::from_utf8_lossy(pem).as_bytes()) {
        let expiry_s = match block {
            // One file may have both the chain and its key.
            Ok(block) if block.label != "CERTIFICATE" => continue,
            Ok(block) => block.parse_x509().ok().map(|parsed| parsed.validity().not_after.timestamp()),
            Err(_) => None,
        };
        match expiry_s.and_then(|expiry_s| DateTime::from_timestamp(expiry_s, 0)) {
            Some(expiry) if expiry.timestamp() >= limit_s => {}
            Some(expiry) => expiries.push(expiry.naive_utc().to_string()),
            None => expiries.push("unknown".to_owned()),
        }
    }
    expiries
}
