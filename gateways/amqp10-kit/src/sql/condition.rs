//! Conditions in SQL's three-valued logic.
//!
//! Each becomes two filters: one matches if it is true, the other if it is false, and neither if it is
//! unknown. `NOT` swaps them. So the translation is linear in size.

use phalanx_gateway::quote::filter_string;

use super::operand::Operand;
use super::{Part, Translated, Translator, jms};

/// A sign in SQL, in Phalanx, and its opposite.
const COMPARISONS: [(&str, &str, &str); 7] = [
    ("=", "=", "!="),
    ("<>", "!=", "="),
    ("!=", "!=", "="),
    ("<", "<", ">="),
    ("<=", "<=", ">"),
    (">", ">", "<="),
    (">=", ">=", "<"),
];

pub struct Condition {
    if_true: FilterText,
    if_false: FilterText,
}

struct FilterText {
    text: String,
    is_disjunction: bool,
}

impl FilterText {
    fn into_conjunct(self) -> String {
        if self.is_disjunction { format!("({})", self.text) } else { self.text }
    }
}

impl Condition {
    /// Neither filter may have an `or` outside of parentheses.
    pub fn new(if_true: String, if_false: String) -> Self {
        let test = |text| FilterText { text, is_disjunction: false };
        Self { if_true: test(if_true), if_false: test(if_false) }
    }

    pub(super) fn test(left: Operand, operator: &str, opposite: &str, right: &str) -> Self {
        if let Operand::Defaulted(header, default) = left {
            let is_time = default == jms::STORED_TIME && right.parse::<u64>().is_ok();
            let typed = if is_time { format!("timestamp({right})") } else { right.to_owned() };
            let test =
                |sign| format!("({header} {sign} {right} or {header} is null and {default} {sign} {typed})");
            return Self::new(test(operator), test(opposite));
        }
        let left = left.into_filter();
        // At the start of a test, Phalanx reads `true` and `null` as names of headers.
        let left = if left.starts_with(char::is_alphabetic) { format!("({left})") } else { left };
        Self::new(format!("{left} {operator} {right}"), format!("{left} {opposite} {right}"))
    }

    pub(super) fn is_null(operand: Operand) -> Self {
        match operand {
            Operand::Defaulted(..) => Self::new("false".to_owned(), "true".to_owned()),
            _ => Self::test(operand, "is", "is not", "null"),
        }
    }

    pub(super) fn is_in(left: Operand, mut items: Vec<Operand>) -> Self {
        if matches!(left, Operand::Id(_)) {
            items = items.into_iter().flat_map(jms::stored_ids).collect();
        }
        let items: Vec<String> = items.into_iter().map(Operand::into_filter).collect();
        Self::test(left, "in", "not in", &format!("({})", items.join(", ")))
    }

    pub(super) fn negated(self) -> Self {
        Self { if_true: self.if_false, if_false: self.if_true }
    }

    pub(super) fn and(self, other: Self) -> Self {
        let both = self.if_true.into_conjunct() + " and " + other.if_true.into_conjunct().as_str();
        let either = self.if_false.text + " or " + other.if_false.text.as_str();
        Self {
            if_true: FilterText { text: both, is_disjunction: false },
            if_false: FilterText { text: either, is_disjunction: true },
        }
    }

    pub(super) fn or(self, other: Self) -> Self {
        self.negated().and(other.negated()).negated()
    }

    pub(super) fn into_filter(self) -> String {
        self.if_true.text
    }
}

impl Part {
    pub(super) fn into_condition(self) -> Translated<Condition> {
        match self {
            Self::Condition(condition) => Ok(condition),
            Self::Operand(operand @ Operand::Single(_)) => Ok(Condition::test(operand, "=", "!=", "true")),
            Self::Operand(_) => Err("expected a comparison, IN, LIKE or IS NULL".to_owned()),
        }
    }
}

impl Translator<'_> {
    pub(super) fn disjunction(&mut self) -> Translated<Part> {
        let mut left = self.conjunction()?;
        while self.takes("OR")? {
            left = Part::Condition(left.into_condition()?.or(self.conjunction()?.into_condition()?));
        }
        Ok(left)
    }

    fn conjunction(&mut self) -> Translated<Part> {
        let mut left = self.negation()?;
        while self.takes("AND")? {
            left = Part::Condition(left.into_condition()?.and(self.negation()?.into_condition()?));
        }
        Ok(left)
    }

    fn negation(&mut self) -> Translated<Part> {
        if self.takes("NOT")? {
            return Ok(Part::Condition(self.nested(Self::negation)?.into_condition()?.negated()));
        }
        if let Some(test) = self.dialect.function_test(self)? {
            return Ok(Part::Condition(test));
        }
        match self.sum()? {
            Part::Operand(left) => self.predicate(left),
            Part::Condition(left) if self.dialect.is_jms() => self.truth_test(left).map(Part::Condition),
            condition => Ok(condition),
        }
    }

    fn predicate(&mut self, left: Operand) -> Translated<Part> {
        for (sign, operator, opposite) in COMPARISONS {
            if self.takes(sign)? {
                let right = self.operand()?;
                if self.dialect.is_jms() {
                    return jms::comparison(left, operator, right).map(Part::Condition);
                }
                return Ok(Part::Condition(Condition::test(left, operator, opposite, &right.into_filter())));
            }
        }
        let is_null_test = self.takes("IS")?;
        let is_negated = self.takes("NOT")?;
        let condition = if is_null_test {
            self.expect("NULL")?;
            Condition::is_null(left)
        } else if self.takes("IN")? {
            Condition::is_in(left, self.list()?)
        } else if self.dialect.is_jms() && self.takes("BETWEEN")? {
            return self.range_test(left, is_negated).map(Part::Condition);
        } else if self.takes("LIKE")? {
            Condition::test(left, "like", "not like", &self.pattern()?)
        } else if is_negated {
            return Err("expected IN or LIKE".to_owned());
        } else {
            return Ok(Part::Operand(left));
        };
        Ok(Part::Condition(if is_negated { condition.negated() } else { condition }))
    }

    fn list(&mut self) -> Translated<Vec<Operand>> {
        self.expect("(")?;
        let mut items = vec![self.operand()?];
        while self.takes(",")? {
            items.push(self.operand()?);
        }
        self.expect(")")?;
        Ok(items)
    }

    fn pattern(&mut self) -> Translated<String> {
        let pattern = self.operand()?;
        if !self.takes("ESCAPE")? {
            return Ok(pattern.into_filter());
        }
        let escape = self.constant_text()?;
        let character: char = escape.parse().map_err(|_| "ESCAPE needs one character")?;
        if let Operand::Text(text) = &pattern
            && text.chars().rev().take_while(|c| *c == character).count() % 2 == 1
        {
            return Err("the pattern ends with its escape character".to_owned());
        }
        Ok(format!("{} escape {}", pattern.into_filter(), filter_string(&escape)))
    }
}
