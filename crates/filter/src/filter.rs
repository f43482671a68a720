//! [`Filter`]: a boolean expression over a message, and its evaluation.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use rust_decimal::Decimal;

use crate::action::{Action, ActionLimits, MessageCopy};
use crate::operand::{ValueTest, Variable};
use crate::{Attributes, Options, ParseError, parser};

/// Variables, each with a list of strings. In every matching message, at least one variable equals one of its
/// strings. The index uses this to look filters up.
pub(crate) type RequiredValues<'a> = Vec<(Variable, Vec<&'a str>)>;

/// How two values are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    pub(crate) fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::Unequal => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }

    pub(crate) fn sign(self) -> &'static str {
        match self {
            Self::Equal => "=",
            Self::Unequal => "!=",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Expression {
    Or(Vec<Expression>),
    And(Vec<Expression>),
    Not(Box<Expression>),
    Constant(bool),
    Value(Box<ValueTest>),
    Exists(Variable),
    /// The header equals one of the strings, or, if the flag is set, none of them.
    In(String, BTreeSet<String>, bool),
    Prefix(String, String),
    Number(String, Comparison, Decimal),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CopyClause {
    pub(crate) condition: Expression,
    pub(crate) actions: Vec<Action>,
}

/// An expression over a message. See the [crate] for the language.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    pub(crate) condition: Expression,
    pub(crate) copies: Vec<CopyClause>,
    pub(crate) is_extended: bool,
    pub(crate) has_long_number: bool,
    pub(crate) options: Options,
}

/// The result of evaluating a filter on a message. With `copy` clauses, both fields can be true.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Whether the message matches, as [`Filter::matches`] reports it.
    pub matches: bool,
    /// Whether the filter has `use dead_letters`, and a condition depends on a test that cannot be evaluated
    /// although its inputs exist: because of a division by zero, an overflow, or incompatible types.
    pub has_failed: bool,
}

/// `and` takes the lowest of its parts, and `or` the highest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Truth {
    False,
    Failed,
    True,
}

impl Filter {
    /// Parses an expression.
    ///
    /// # Errors
    /// If it is not valid, or exceeds a limit of this crate.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        parser::parse(text)
    }

    /// Whether the filter uses the extended language, or exceeds the limits of the basic one.
    #[must_use]
    pub fn is_extended(&self) -> bool {
        self.is_extended
    }

    /// Whether the filter has a number that is too long for arithmetic.
    #[must_use]
    pub fn has_long_number(&self) -> bool {
        self.has_long_number
    }

    /// The options at the beginning of the filter.
    #[must_use]
    pub fn options(&self) -> Options {
        self.options
    }

    /// Whether it has a `copy` clause.
    #[must_use]
    pub fn makes_copies(&self) -> bool {
        !self.copies.is_empty()
    }

    /// Whether a message meets the first condition, or that of a `copy` clause.
    #[must_use]
    pub fn matches(&self, attributes: &Attributes<'_>) -> bool {
        self.conditions().any(|condition| condition.holds(attributes))
    }

    /// Like [`Self::matches`], but also reports whether the evaluation failed.
    #[must_use]
    pub fn evaluate(&self, attributes: &Attributes<'_>) -> Outcome {
        if !self.options.dead_letters {
            return Outcome { matches: self.matches(attributes), has_failed: false };
        }
        let mut outcome = Outcome::default();
        for truth in self.conditions().map(|condition| condition.truth(attributes)) {
            outcome.matches |= truth == Truth::True;
            outcome.has_failed |= truth == Truth::Failed;
        }
        outcome
    }

    /// A copy for each condition that a message meets. The copy for the first condition is unchanged.
    /// `new_id` supplies the bits of each `uuid()`.
    pub fn copies<'a>(
        &'a self,
        original: &'a Attributes<'_>,
        limits: ActionLimits,
        new_id: &'a mut dyn FnMut() -> u128,
    ) -> impl Iterator<Item = MessageCopy> {
        let unchanged = self.condition.holds(original).then_some(&[][..]);
        let changed = self.copies.iter().filter(|copy| copy.condition.holds(original));
        let all = unchanged.into_iter().chain(changed.map(|copy| &copy.actions[..]));
        all.map(move |actions| MessageCopy::new(original, actions, limits, new_id))
    }

    /// The values that every matching message must have one of, or `None` if there is no such list.
    pub(crate) fn required_values(&self) -> Option<RequiredValues<'_>> {
        required_by_any(self.conditions())
    }

    fn conditions(&self) -> impl Iterator<Item = &Expression> {
        [&self.condition].into_iter().chain(self.copies.iter().map(|copy| &copy.condition))
    }
}

fn required_by_any<'a>(branches: impl Iterator<Item = &'a Expression>) -> Option<RequiredValues<'a>> {
    let mut values = Vec::new();
    for branch in branches {
        values.append(&mut branch.required_values()?);
    }
    Some(values)
}

impl Expression {
    /// Evaluates the expression. The result is [`Truth::True`] exactly if the expression
    /// [holds](Self::holds).
    fn truth(&self, message: &Attributes<'_>) -> Truth {
        match self {
            Self::Or(all) => all.iter().fold(Truth::False, |truth, part| match truth {
                Truth::True => truth,
                _ => truth.max(part.truth(message)),
            }),
            Self::And(all) => all.iter().fold(Truth::True, |truth, part| match truth {
                Truth::False => truth,
                _ => truth.min(part.truth(message)),
            }),
            Self::Value(test) => match test.truth(message) {
                Some(true) => Truth::True,
                None if !test.has_null(message) => Truth::Failed,
                _ => Truth::False,
            },
            _ if self.holds(message) => Truth::True,
            _ => Truth::False,
        }
    }

    fn holds(&self, message: &Attributes<'_>) -> bool {
        match self {
            Self::Or(all) => all.iter().any(|part| part.holds(message)),
            Self::And(all) => all.iter().all(|part| part.holds(message)),
            Self::Not(part) => !part.holds(message),
            Self::Constant(value) => *value,
            Self::Value(test) => test.truth(message) == Some(true),
            Self::Exists(variable) => variable.exists(message),
            Self::In(name, texts, none) => message.header(name).is_some_and(|value| {
                let is_one = std::str::from_utf8(value).is_ok_and(|value| texts.contains(value));
                is_one != *none
            }),
            Self::Prefix(name, prefix) => {
                message.header(name).is_some_and(|value| value.starts_with(prefix.as_bytes()))
            }
            Self::Number(name, comparison, number) => {
                let value = message.header(name).and_then(|value| std::str::from_utf8(value).ok());
                let value = value.and_then(|value| Decimal::from_str_exact(value.trim()).ok());
                value.is_some_and(|value| comparison.holds(value.cmp(number)))
            }
        }
    }

    fn required_values(&self) -> Option<RequiredValues<'_>> {
        let count = |values: &RequiredValues<'_>| values.iter().map(|(_, texts)| texts.len()).sum::<usize>();
        match self {
            Self::In(name, texts, false) => {
                Some(vec![(Variable::Header(name.clone()), texts.iter().map(String::as_str).collect())])
            }
            Self::Value(test) => {
                test.required_texts().map(|(variable, texts)| vec![(variable.clone(), texts)])
            }
            Self::Constant(holds) => (!holds).then(Vec::new),
            Self::And(all) => all.iter().filter_map(Self::required_values).min_by_key(count),
            Self::Or(all) => required_by_any(all.iter()),
            Self::Not(_) | Self::Exists(_) | Self::In(_, _, true) | Self::Prefix(..) | Self::Number(..) => {
                None
            }
        }
    }
}
