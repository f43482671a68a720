//! Translates SQL conditions into the filter language of Phalanx, in one pass. A [`Dialect`] adds the names.

mod condition;
pub mod jms;
mod operand;
#[cfg(test)]
mod tests;
mod tokens;

pub use condition::Condition;
pub use operand::{DIGITS_MAX, Operand, fraction};
pub use tokens::Token;
use tokens::split_token;

/// Begins a filter that calculates as Java and C# do.
pub const USE_DOUBLES: &str = "use doubles; ";
/// Begins a filter that also promotes a `float` as Java does.
pub const USE_JAVA_NUMBERS: &str = "use doubles; use floats; ";

/// The translation may be deeper, and Phalanx allows 32.
const NESTING_MAX: usize = 28;

pub type Translated<T> = Result<T, String>;

/// What the SQL of one system has of its own.
pub trait Dialect {
    /// Reads an operand that is no literal.
    fn variable(&self, translator: &mut Translator<'_>) -> Translated<Operand>;

    /// Reads a test that does not begin with an operand, if one comes next.
    fn function_test(&self, _: &mut Translator<'_>) -> Translated<Option<Condition>> {
        Ok(None)
    }

    /// Whether it has `BETWEEN`, the names and numbers of Java, and the type rules of JMS.
    fn is_jms(&self) -> bool {
        false
    }

    /// Whether a literal such as `0.1f` has the binary value of a `float`.
    fn promotes_floats(&self) -> bool {
        false
    }
}

/// A parsed condition or operand. Only what follows a `)` shows which of the two the parentheses should have
/// enclosed.
enum Part {
    Condition(Condition),
    Operand(Operand),
}

pub struct Translator<'a> {
    dialect: &'a dyn Dialect,
    expression: &'a str,
    token: Token<'a>,
    /// Where that token begins, bytes.
    offset: usize,
    /// What follows it.
    rest: &'a str,
    nesting: usize,
}

/// Reads an expression with `whole`. An error names its column.
pub fn translate(
    expression: &str,
    dialect: &dyn Dialect,
    whole: fn(&mut Translator<'_>) -> Translated<String>,
) -> Translated<String> {
    let mut translator =
        Translator { dialect, expression, token: Token::End, offset: 0, rest: expression, nesting: 0 };
    translator
        .advance()
        .and_then(|()| whole(&mut translator))
        .map_err(|why| format!("column {}: {why}", expression[..translator.offset].chars().count() + 1))
}

/// The options of a translated selector, which must stay in front of the whole filter, and the rest.
pub fn split_options(filter: &str) -> (&str, &str) {
    let options = [USE_JAVA_NUMBERS, USE_DOUBLES].into_iter().find(|options| filter.starts_with(*options));
    filter.split_at(options.map_or(0, str::len))
}

/// Reads a condition up to the end.
pub fn whole_condition(translator: &mut Translator<'_>) -> Translated<String> {
    let condition = translator.disjunction()?.into_condition()?;
    if translator.token != Token::End {
        return Err("expected an operator, AND, OR or the end".to_owned());
    }
    Ok(condition.into_filter())
}

impl<'a> Translator<'a> {
    /// What comes next.
    pub fn token(&self) -> &Token<'a> {
        &self.token
    }

    pub fn advance(&mut self) -> Translated<()> {
        let text = self.rest.trim_start();
        self.offset = self.expression.len() - text.len();
        (self.token, self.rest) = split_token(text, self.dialect.is_jms())?;
        Ok(())
    }

    /// Whether this keyword or sign comes next.
    fn is_at(&self, wanted: &str) -> bool {
        matches!(self.token, Token::Word(found) | Token::Sign(found) if found.eq_ignore_ascii_case(wanted))
    }

    pub fn takes(&mut self, wanted: &str) -> Translated<bool> {
        if self.is_at(wanted) { self.advance().map(|()| true) } else { Ok(false) }
    }

    pub fn expect(&mut self, wanted: &str) -> Translated<()> {
        if self.takes(wanted)? { Ok(()) } else { Err(format!("expected {wanted}")) }
    }

    /// Consumes the start of a function call. Without a following `(`, the function's name is a property
    /// name.
    pub fn takes_call(&mut self, function: &str) -> Translated<bool> {
        Ok(self.rest.trim_start().starts_with('(') && self.takes(function)? && self.takes("(")?)
    }

    fn nested(&mut self, inner: fn(&mut Self) -> Translated<Part>) -> Translated<Part> {
        if self.nesting == NESTING_MAX {
            return Err(format!("an expression is nested at most {NESTING_MAX} deep"));
        }
        self.nesting += 1;
        let part = inner(self);
        self.nesting -= 1;
        part
    }
}
