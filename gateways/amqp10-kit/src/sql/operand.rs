//! Constants, names and arithmetic. Operators have the same precedence in both languages.

use phalanx_gateway::quote::filter_string;

use super::tokens::Token;
use super::{Part, Translated, Translator, jms};

/// Filters calculate with this many decimal digits.
pub const DIGITS_MAX: usize = 28;
const KEYWORDS: [&str; 10] = ["AND", "OR", "NOT", "IN", "IS", "LIKE", "ESCAPE", "NULL", "TRUE", "FALSE"];

/// All but `Text` have their translation.
#[derive(Clone)]
pub enum Operand {
    Text(String),
    Number(String),
    /// A property, or another constant. It may be a boolean.
    Single(String),
    Calculation(String),
    /// A message id or correlation id, for which JMS has spellings of its own.
    Id(String),
    /// A header, and the operand that counts where it is missing.
    Defaulted(String, &'static str),
}

impl Operand {
    pub fn into_filter(self) -> String {
        match self {
            Self::Text(text) => filter_string(&text),
            Self::Number(text)
            | Self::Single(text)
            | Self::Calculation(text)
            | Self::Id(text)
            | Self::Defaulted(text, _) => text,
        }
    }
}

impl Part {
    fn into_operand(self) -> Translated<Operand> {
        match self {
            Self::Operand(operand) => Ok(operand),
            Self::Condition(_) => Err("a condition cannot be used as a value".to_owned()),
        }
    }
}

/// A number with a decimal point, and without an exponent, that filters can calculate with.
pub fn fraction(text: &str) -> Option<String> {
    double(text).filter(|number| number.bytes().filter(u8::is_ascii_digit).count() <= DIGITS_MAX)
}

/// Converts a number like [`fraction`], but of any length. Without `use doubles`, a filter can use such a
/// long number only in comparisons.
pub(super) fn double(text: &str) -> Option<String> {
    // The digits are those that a message's double has in its header.
    let number = text.parse::<f64>().ok().filter(|number| number.is_finite())?.to_string();
    Some(if number.contains('.') { number } else { number + ".0" })
}

pub(super) fn number(text: &str) -> Translated<Operand> {
    let number = text.parse::<u64>().ok().map(|integer| integer.to_string()).or_else(|| fraction(text));
    number.map(Operand::Number).ok_or_else(|| format!("{text} is not a number of at most 28 digits"))
}

impl Translator<'_> {
    pub fn operand(&mut self) -> Translated<Operand> {
        self.sum()?.into_operand()
    }

    /// The operand of a function.
    pub fn argument(&mut self) -> Translated<Operand> {
        self.nested(Self::sum)?.into_operand()
    }

    pub fn constant_text(&mut self) -> Translated<String> {
        match self.nested(Self::sum)? {
            Part::Operand(Operand::Text(text)) => Ok(text),
            _ => Err("expected a string, or a parameter that is one".to_owned()),
        }
    }

    pub(super) fn sum(&mut self) -> Translated<Part> {
        let mut left = self.factor()?;
        while let Token::Sign(sign @ ("+" | "-" | "*" | "/" | "%")) = self.token {
            let mut text = self.term(left)?;
            self.advance()?;
            let right = self.factor()?;
            text.extend([" ", sign, " ", &self.term(right)?]);
            left = Part::Operand(Operand::Calculation(text));
        }
        Ok(left)
    }

    fn term(&self, part: Part) -> Translated<String> {
        let operand = part.into_operand()?;
        if self.dialect.is_jms() {
            jms::require_number(&operand)?;
        }
        Ok(operand.into_filter())
    }

    fn factor(&mut self) -> Translated<Part> {
        if self.takes("(")? {
            let mut inner = self.nested(Self::disjunction)?;
            self.expect(")")?;
            if let Part::Operand(Operand::Calculation(text)) = &mut inner {
                *text = format!("({text})");
            }
            return Ok(inner);
        }
        if self.takes("+")? {
            return self.nested(Self::factor)?.into_operand().map(Part::Operand);
        }
        if self.takes("-")? {
            let inner = self.nested(Self::factor)?;
            // A filter takes a number beyond 28 digits only as the constant of a comparison. Shorter ones
            // keep their translation, by which durable subscriptions are recognised.
            let is_long = matches!(&inner, Part::Operand(Operand::Number(digits)) if number(digits).is_err());
            let kind = if is_long { Operand::Number } else { Operand::Calculation };
            return Ok(Part::Operand(kind(format!("-{}", self.term(inner)?))));
        }
        let constant = match &self.token {
            Token::Text(text) => Operand::Text(text.clone()),
            Token::Number(text) if self.dialect.is_jms() => {
                jms::number(text, self.dialect.promotes_floats())?
            }
            Token::Number(text) => number(text)?,
            Token::Word(word) if self.is_at("TRUE") || self.is_at("FALSE") || self.is_at("NULL") => {
                Operand::Single(word.to_ascii_lowercase())
            }
            _ => return self.dialect.variable(self).map(Part::Operand),
        };
        self.advance()?;
        Ok(Part::Operand(constant))
    }

    pub fn refuse_keyword(&self) -> Translated<()> {
        if KEYWORDS.iter().any(|keyword| self.is_at(keyword)) {
            return Err("expected a property or a value, not a keyword".to_owned());
        }
        Ok(())
    }

    pub fn name(&mut self) -> Translated<String> {
        let name = match &self.token {
            Token::Word(word) => (*word).to_owned(),
            Token::Name(name) => name.clone(),
            _ => return Err("expected a property or a value".to_owned()),
        };
        self.advance()?;
        Ok(name)
    }
}
