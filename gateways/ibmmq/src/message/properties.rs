//! The header `ibm-mq-usr`: `name;value;type`, with commas between properties.
//!
//! Properties of other protocols need more than IBM has: names in quotes, `\u000a` for control characters,
//! and the types `bytes` and `null`.

use std::fmt::Write as _;

use phalanx_amqp10_wire::{Map, Value};
use phalanx_client::limits::HEADERS_MAX;
use phalanx_gateway_amqp10_kit::message::id_text;

use super::{from_hex, to_hex};

/// Adds the properties of one header.
pub(crate) fn parse(mut rest: &str, properties: &mut Map) -> Result<(), String> {
    while !rest.trim_start().is_empty() {
        let mut fields = vec![take_field(&mut rest)?];
        while let Some(next) = rest.strip_prefix(';') {
            rest = next;
            fields.push(take_field(&mut rest)?);
        }
        let malformed = || format!("has '{}', which must be like name;\"text\";string", fields[0]);
        if !rest.is_empty() {
            rest = rest.strip_prefix(',').ok_or_else(malformed)?;
        }
        let (name, text, kind) = match fields.as_slice() {
            [name, ..] if name.is_empty() => return Err(malformed()),
            [name, text] => (name, text, "string"),
            [name, text, kind] => (name, text, kind.as_str()),
            _ => return Err(malformed()),
        };
        let value = typed(text, kind).ok_or_else(|| format!("has '{name}', but '{text}' is no {kind}"))?;
        properties.insert(name.as_str(), value);
        if properties.len() > HEADERS_MAX {
            return Err(format!("has more than {HEADERS_MAX} properties"));
        }
    }
    Ok(())
}

fn take_field(rest: &mut &str) -> Result<String, String> {
    let Some(mut quoted) = rest.trim_start().strip_prefix('"') else {
        let (field, after) = rest.split_at(rest.find([';', ',']).unwrap_or(rest.len()));
        *rest = after;
        return Ok(field.trim().to_owned());
    };
    let mut field = String::new();
    loop {
        let (plain, special) = quoted.split_at(quoted.find(['"', '\\']).ok_or("lacks a closing quote")?);
        field.push_str(plain);
        if let Some(after) = special.strip_prefix('"') {
            *rest = after.trim_start();
            return Ok(field);
        }
        let (letter, length) = unescape(special).unwrap_or(('\\', 1));
        field.push(letter);
        quoted = &special[length..];
    }
}

/// The character that an escape stands for, and the length of the escape.
fn unescape(escape: &str) -> Option<(char, usize)> {
    if let Some(&byte @ (b'"' | b'\\')) = escape.as_bytes().get(1) {
        return Some((byte.into(), 2));
    }
    let letter = char::from(*from_hex(escape.strip_prefix("\\u00")?.get(..2)?)?.first()?);
    letter.is_control().then_some((letter, 6))
}

fn typed(text: &str, kind: &str) -> Option<Value> {
    // A number that is too large parses as infinity.
    let fits = |is_finite: bool| is_finite || !text.contains(|letter: char| letter.is_ascii_digit());
    Some(match kind.to_ascii_lowercase().as_str() {
        "string" => text.into(),
        "boolean" => Value::Bool(text.to_ascii_lowercase().parse().ok()?),
        "byte" => Value::Byte(text.parse().ok()?),
        "short" => Value::Short(text.parse().ok()?),
        "integer" | "int" => Value::Int(text.parse().ok()?),
        "long" => Value::Long(text.parse().ok()?),
        "float" => Value::Float(text.parse().ok().filter(|number: &f32| fits(number.is_finite()))?),
        "double" => Value::Double(text.parse().ok().filter(|number: &f64| fits(number.is_finite()))?),
        "bytes" => Value::Binary(from_hex(text)?.into()),
        "null" if text.is_empty() => Value::Null,
        _ => return None,
    })
}

/// All properties by name, as the value of one header.
pub(crate) fn show(properties: &Map) -> String {
    let mut named: Vec<_> = properties.iter().map(|(name, value)| (id_text(name), value)).collect();
    named.sort_by(|one, other| one.0.cmp(&other.0));
    let entries = named.into_iter().map(|(name, value)| {
        let is_plain = name.chars().all(|letter| letter.is_ascii_graphic() && !";,\"".contains(letter));
        format!("{};{}", if is_plain { name } else { quote(&name) }, show_value(value))
    });
    entries.collect::<Vec<_>>().join(",")
}

fn show_value(value: &Value) -> String {
    match value {
        Value::Null => ";null".to_owned(),
        Value::Bool(flag) => format!("{flag};boolean"),
        Value::Byte(number) => format!("{number};byte"),
        Value::Short(number) => format!("{number};short"),
        Value::Int(number) => format!("{number};integer"),
        Value::Float(number) => format!("{number:?};float").replace("inf", "Infinity"),
        Value::Double(number) => format!("{number:?};double").replace("inf", "Infinity"),
        Value::Binary(bytes) => format!("{};bytes", to_hex(bytes)),
        Value::Char(letter) => format!("{};string", quote(&letter.to_string())),
        _ => match (value.as_i64().or(value.as_timestamp()), value) {
            (Some(number), _) => format!("{number};long"),
            (_, Value::String(_) | Value::Symbol(_) | Value::Uuid(_) | Value::Ulong(_)) => {
                format!("{};string", quote(&id_text(value)))
            }
            _ => format!("{};bytes", to_hex(&value.to_bytes())),
        },
    }
}

fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for letter in text.chars() {
        match letter {
            '"' | '\\' => quoted.extend(['\\', letter]),
            _ if letter.is_control() => {
                write!(quoted, "\\u{:04x}", u32::from(letter)).expect("a string takes any text");
            }
            _ => quoted.push(letter),
        }
    }
    quoted + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(header: &str) -> Result<Map, String> {
        let mut properties = Map::new();
        parse(header, &mut properties).map(|()| properties)
    }

    #[test]
    fn properties_are_read_as_people_write_them() {
        let read = read(r#"b ; TRUE; Boolean, a;"x, \"y\"";string,c;plain,d;"C:\tmp",e;1;float,"#).unwrap();
        let shown = r#"a;"x, \"y\"";string,b;true;boolean,c;"plain";string,d;"C:\\tmp";string,e;1.0;float"#;
        assert_eq!(show(&read), shown);
    }

    #[test]
    fn what_a_header_cannot_hold_is_escaped_and_reads_back() {
        let properties = Map::new().with("a;b", "1\r\n\\u000a").with("n", Value::Null);
        assert_eq!(show(&properties), r#""a;b";"1\u000d\u000a\\u000a";string,n;;null"#);
        assert_eq!(read(&show(&properties)), Ok(properties));
    }

    #[test]
    fn malformed_properties_are_refused() {
        for header in ["a", ";1", "a;128;byte", "a;1e100;float", "a;1;word", "a;\"b", "a;\"b\"c", "a;b;c;d"] {
            assert!(read(header).is_err(), "{header}");
        }
    }
}
