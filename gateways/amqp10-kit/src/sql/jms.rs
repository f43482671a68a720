//! Message selectors, as in section 3.8.1 of Jakarta Messaging.

use phalanx_amqp10_wire::Value;
use phalanx_client::headers::{amqp10, stored_name};
use phalanx_gateway::quote::filter_name;

use super::{Condition, Dialect, Operand, Translated, Translator, operand, whole_condition};
use crate::message::id_text;

/// IBM MQ allows 10,240.
const SELECTOR_BYTES_MAX: usize = 16 * 1024;
/// The length of IBM MQ's ids.
const MQ_ID_BYTES: usize = 24;

/// Stands in for a missing `JMSTimestamp`.
pub(super) const STORED_TIME: &str = "@sent_at";

struct Jms {
    promotes_floats: bool,
    has_priority_header: bool,
}

/// The filter for a selector. Both are empty if all messages match. With `promotes_floats`, it needs
/// [`USE_JAVA_NUMBERS`](super::USE_JAVA_NUMBERS). Without, it is the filter of earlier releases.
pub fn translate(selector: &str, promotes_floats: bool) -> Translated<String> {
    if selector.len() > SELECTOR_BYTES_MAX {
        return Err(format!("a selector has at most {SELECTOR_BYTES_MAX} bytes"));
    }
    if selector.trim().is_empty() {
        return Ok(String::new());
    }
    super::translate(selector, &Jms { promotes_floats, has_priority_header: false }, whole_condition)
}

/// Translates a selector like [`translate`], for a Service Bus entity, where a message may have its priority
/// in a header.
pub fn translate_for_entity(selector: &str, promotes_floats: bool) -> Translated<String> {
    let by_field = translate(selector, promotes_floats)?;
    let dialect = Jms { promotes_floats, has_priority_header: true };
    let by_header = super::translate(selector, &dialect, whole_condition)?;
    let header = format!("$${}", filter_name(amqp10::PRIORITY));
    Ok(format!("{header} is null and ({by_field}) or {header} is not null and ({by_header})"))
}

impl Dialect for Jms {
    fn variable(&self, translator: &mut Translator<'_>) -> Translated<Operand> {
        translator.refuse_keyword()?;
        let header = |name: &str| format!("$${}", filter_name(name));
        let name = translator.name()?;
        Ok(match name.as_str() {
            "JMSMessageID" => Operand::Id(header(amqp10::MESSAGE_ID)),
            "JMSCorrelationID" => Operand::Id("@correlation_id".to_owned()),
            "JMSPriority" if self.has_priority_header => Operand::Single(header(amqp10::PRIORITY)),
            "JMSPriority" => Operand::Calculation("@priority".to_owned()),
            "JMSDeliveryMode" => Operand::Defaulted(header(amqp10::DELIVERY_MODE), "'PERSISTENT'"),
            "JMSTimestamp" => Operand::Defaulted(header(amqp10::CREATION_TIME), STORED_TIME),
            "JMSType" => Operand::Single(header(amqp10::SUBJECT)),
            "JMSDestination" => Operand::Single(header(amqp10::TO)),
            "JMSReplyTo" => Operand::Single("@reply_to".to_owned()),
            "JMSXGroupID" => Operand::Single(header(amqp10::GROUP_ID)),
            "JMSXGroupSeq" => Operand::Single(header(amqp10::GROUP_SEQUENCE)),
            "JMSXUserID" => Operand::Single(header(amqp10::USER_ID)),
            "" | "JMSExpiration" | "JMSDeliveryTime" | "JMSRedelivered" | "JMSXDeliveryCount" => {
                return Err(format!("a selector cannot test '{name}'"));
            }
            _ => Operand::Single(header(&stored_name(&name))),
        })
    }

    fn is_jms(&self) -> bool {
        true
    }

    fn promotes_floats(&self) -> bool {
        self.promotes_floats
    }
}

impl Translator<'_> {
    /// What follows `BETWEEN`.
    pub(super) fn range_test(&mut self, value: Operand, is_negated: bool) -> Translated<Condition> {
        let low = self.operand()?;
        self.expect("AND")?;
        let high = self.operand()?;
        // One is not the opposite of the other: both are false for a string.
        Ok(if is_negated {
            comparison(value.clone(), "<", low)?.or(comparison(value, ">", high)?)
        } else {
            comparison(value.clone(), ">=", low)?.and(comparison(value, "<=", high)?)
        })
    }

    /// What may follow a condition in parentheses, as in `(a > 1) = FALSE`.
    pub(super) fn truth_test(&mut self, condition: Condition) -> Translated<Condition> {
        let is_equal = self.takes("=")?;
        if !is_equal && !self.takes("<>")? {
            return Ok(condition);
        }
        let is_true = self.takes("TRUE")?;
        if !is_true && !self.takes("FALSE")? {
            return Err("a condition can only be compared with TRUE or FALSE".to_owned());
        }
        Ok(if is_equal == is_true { condition } else { condition.negated() })
    }
}

/// Unknown only if a value is missing. Between unlike types it is false, where SQL says unknown.
pub(super) fn comparison(left: Operand, operator: &str, right: Operand) -> Translated<Condition> {
    let is_constant = |operand: &Operand| matches!(operand, Operand::Text(_) | Operand::Number(_));
    if is_constant(&left) && !is_constant(&right) {
        // Indexes look for the variable on the left.
        let mirrored =
            if operator.contains('<') { operator.replace('<', ">") } else { operator.replace('>', "<") };
        return comparison(right, &mirrored, left);
    }
    if !matches!(operator, "=" | "!=") {
        require_number(&left)?;
        require_number(&right)?;
    }
    if let (Operand::Id(_), Operand::Text(_)) = (&left, &right) {
        let is_equal = Condition::is_in(left, vec![right]);
        return Ok(if operator == "=" { is_equal } else { is_equal.negated() });
    }
    let variables = [&left, &right].into_iter().filter(|operand| !is_constant(operand));
    let mut if_false: Vec<String> =
        variables.map(|operand| Condition::is_null(operand.clone()).negated().into_filter()).collect();
    let if_true = Condition::test(left, operator, operator, &right.into_filter()).into_filter();
    if_false.push(format!("not {if_true}"));
    Ok(Condition::new(if_true, if_false.join(" and ")))
}

pub(super) fn require_number(operand: &Operand) -> Translated<()> {
    let is_boolean = matches!(operand, Operand::Single(word) if word == "true" || word == "false");
    if is_boolean || matches!(operand, Operand::Text(_) | Operand::Id(_)) {
        return Err("strings and booleans have no order and no arithmetic".to_owned());
    }
    Ok(())
}

/// A numeric literal of Java.
pub(super) fn number(text: &str, promotes_floats: bool) -> Translated<Operand> {
    let lower = text.to_ascii_lowercase();
    let integer = lower.strip_suffix('l').unwrap_or(&lower);
    let with_radix = |digits, radix| Some(u64::from_str_radix(digits, radix).ok()?.cast_signed().to_string());
    let constant = if let Some(digits) = integer.strip_prefix("0x") {
        with_radix(digits, 16)
    } else if promotes_floats && let Some(digits) = lower.strip_suffix('f') {
        // Earlier releases took a literal beyond the range of a float.
        let exact =
            digits.parse::<f32>().ok().and_then(|float| operand::double(&f64::from(float).to_string()));
        exact.or_else(|| operand::double(digits))
    } else if !integer.bytes().all(|byte| byte.is_ascii_digit()) {
        operand::double(lower.strip_suffix(['f', 'd']).unwrap_or(&lower))
    } else if integer.starts_with('0') {
        with_radix(integer, 8)
    } else {
        return operand::number(integer);
    };
    constant.map(Operand::Number).ok_or_else(|| format!("{text} is not a long or a double"))
}

/// The strings that a message may have for an id: as it is written, and what that spelling stands for.
pub(super) fn stored_ids(written: Operand) -> impl Iterator<Item = Operand> {
    let decoded = if let Operand::Text(text) = &written { decode_id(text) } else { None };
    decoded.map(Operand::Text).into_iter().chain([written])
}

/// The prefixes are those of the AMQP JMS Mapping. IBM MQ writes hex digits without one.
fn decode_id(written: &str) -> Option<String> {
    let id = written.strip_prefix("ID:")?;
    match id.split_once(':') {
        Some(("AMQP_NO_PREFIX" | "AMQP_STRING" | "AMQP_ULONG", text)) => Some(text.to_owned()),
        Some(("AMQP_UUID", uuid)) => Some(uuid.to_ascii_lowercase()),
        Some(("AMQP_BINARY", digits)) => binary_id(digits),
        None if id.len() == 2 * MQ_ID_BYTES => binary_id(id),
        _ => None,
    }
}

fn binary_id(digits: &str) -> Option<String> {
    let byte_at = |at: usize| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    let bytes = (0..digits.len()).step_by(2).map(byte_at).collect::<Option<_>>()?;
    Some(id_text(&Value::Binary(bytes)))
}
