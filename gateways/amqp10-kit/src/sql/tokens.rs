//! The SQL tokenizer.

/// Longer ones first.
const SIGNS: [&str; 17] =
    ["<>", "!=", "<=", ">=", "=", "<", ">", "+", "-", "*", "/", "%", "(", ")", ",", ";", "."];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Token<'a> {
    /// A keyword or a name.
    Word(&'a str),
    /// A name in brackets or double quotes.
    Name(String),
    Text(String),
    Number(&'a str),
    /// The name of a parameter, without its `@`.
    Parameter(&'a str),
    Sign(&'static str),
    End,
}

/// The token at the start of `text`, and what follows it.
pub(super) fn split_token(text: &str, is_java: bool) -> Result<(Token<'_>, &str), String> {
    let mut chars = text.chars();
    let Some(first) = chars.next() else { return Ok((Token::End, text)) };
    let rest = chars.as_str();
    if first.is_ascii_digit() || (first == '.' && rest.starts_with(|c: char| c.is_ascii_digit())) {
        // Java has letters in numbers: `0xFF`, `7L`.
        let rest = skip_number(text).trim_start_matches(|c: char| is_java && c.is_ascii_alphanumeric());
        let (number, rest) = text.split_at(text.len() - rest.len());
        return Ok((Token::Number(number), rest));
    }
    match first {
        '\'' => split_quoted(rest, '\'').map(|(text, rest)| (Token::Text(text), rest)),
        '"' => split_quoted(rest, '"').map(|(name, rest)| (Token::Name(name), rest)),
        '[' if !is_java => split_quoted(rest, ']').map(|(name, rest)| (Token::Name(name), rest)),
        '@' => {
            let (name, rest) = split_word(rest, is_java);
            Ok((Token::Parameter(name), rest))
        }
        _ if first.is_alphabetic() || is_name_sign(first, is_java) => {
            let (word, rest) = split_word(text, is_java);
            Ok((Token::Word(word), rest))
        }
        _ => {
            let sign = SIGNS.iter().find_map(|sign| Some((Token::Sign(sign), text.strip_prefix(sign)?)));
            let quotes = if is_java { "\" \"" } else { "[ ]" };
            sign.ok_or_else(|| {
                format!("{first:?} has no meaning here: names stand in {quotes}, and strings in ' '")
            })
        }
    }
}

/// Java allows the signs of currencies.
fn is_name_sign(c: char, is_java: bool) -> bool {
    c == '_' || is_java && matches!(c, '$' | '¢'..='¥' | '\u{20A0}'..='\u{20C0}')
}

fn split_word(text: &str, is_java: bool) -> (&str, &str) {
    text.split_at(
        text.find(|c: char| !c.is_alphanumeric() && !is_name_sign(c, is_java)).unwrap_or(text.len()),
    )
}

fn skip_number(text: &str) -> &str {
    let is_digit = |c: char| c.is_ascii_digit();
    let rest = text.trim_start_matches(|c| is_digit(c) || c == '.');
    let exponent =
        rest.strip_prefix(['e', 'E']).map(|signed| signed.strip_prefix(['+', '-']).unwrap_or(signed));
    exponent.filter(|digits| digits.starts_with(is_digit)).unwrap_or(rest).trim_start_matches(is_digit)
}

/// Reads up to `end`, which stands for itself if it is doubled.
fn split_quoted(mut text: &str, end: char) -> Result<(String, &str), String> {
    let mut inside = String::new();
    loop {
        let (part, rest) = text.split_once(end).ok_or_else(|| format!("the closing {end} is missing"))?;
        inside.push_str(part);
        let Some(rest) = rest.strip_prefix(end) else { return Ok((inside, rest)) };
        inside.push(end);
        text = rest;
    }
}
