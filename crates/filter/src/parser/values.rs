//! Parses operands, the tests on their values, and `copy` clauses.

use winnow::combinator::{alt, cut_err, delimited, opt, peek, preceded, separated};
use winnow::prelude::*;
use winnow::token::{any, take_till, take_while};

use super::{
    Input, comparison, count_test, double, expects, expression, is_in_name, keyword, limit_error,
    long_number, name, nest, number, spaced, text,
};
use crate::action::Action;
use crate::attributes::{FIELD_NAMES, PropertyName};
use crate::filter::{CopyClause, Expression};
use crate::like::LikePattern;
use crate::operand::{Operand, Predicate, ValueTest, Variable};
use crate::value::{NumberKind, Operator, Value};
use crate::{ACTIONS_MAX, NAME_BYTES_MAX};

const FIELDS: &str = "routing_key, group, content_type, correlation_id, reply_to, deduplication_id, \
                      priority, ttl, deliver_at, sent_at, sequence or body_bytes";

fn takes_word(input: &mut Input<'_>, word: &'static str) -> ModalResult<bool> {
    Ok(opt(keyword(word)).parse_next(input)?.is_some())
}

fn sign(input: &mut Input<'_>, sign: char, expected: &'static str) -> ModalResult<()> {
    cut_err(spaced(sign)).void().context(expects(expected)).parse_next(input)
}

/// Parses a `copy` clause, after its `;`.
pub(super) fn copy_clause(input: &mut Input<'_>) -> ModalResult<CopyClause> {
    input.state.is_extended = true;
    (keyword("copy"), keyword("if")).context(expects("`copy if`")).parse_next(input)?;
    let condition = expression(input)?;
    let mut actions = Vec::new();
    while let Some(action) = action(input)? {
        if actions.len() == ACTIONS_MAX {
            return Err(limit_error("a copy has at most 128 actions"));
        }
        count_test(input)?;
        actions.push(action);
    }
    Ok(CopyClause { condition, actions })
}

fn action(input: &mut Input<'_>) -> ModalResult<Option<Action>> {
    if takes_word(input, "remove")? {
        return Ok(Some(Action::Remove(target(input)?)));
    }
    if !takes_word(input, "set")? {
        return Ok(None);
    }
    let target = target(input)?;
    sign(input, '=', "`=`")?;
    if takes_word(input, "uuid")? {
        sign(input, '(', "`(`")?;
        sign(input, ')', "`)`")?;
        return Ok(Some(Action::SetUuid(target)));
    }
    Ok(Some(Action::Set(target, operand(input)?)))
}

fn target(input: &mut Input<'_>) -> ModalResult<Variable> {
    match variable(input)? {
        Variable::Field(field) if !field.is_settable() => Err(limit_error("this field cannot be changed")),
        Variable::Header(name) | Variable::Property(PropertyName { written: name, .. })
            if name.len() > NAME_BYTES_MAX =>
        {
            Err(limit_error("an action changes a header whose name has at most 242 bytes"))
        }
        target => Ok(target),
    }
}

pub(super) fn variable(input: &mut Input<'_>) -> ModalResult<Variable> {
    let Some(mark) = opt(alt(('$', '@'))).parse_next(input)? else {
        return name.map(Variable::Header).context(expects("a header's name")).parse_next(input);
    };
    input.state.is_extended = true;
    if mark == '$' {
        let is_exact = opt('$').parse_next(input)?.is_some();
        let name = spaced(property_name).context(expects("a header's name")).parse_next(input)?;
        return Ok(Variable::Property(PropertyName::new(name, is_exact, input.state.options)));
    }
    let field = |word: &str| FIELD_NAMES.iter().find(|(name, _)| *name == word).map(|(_, field)| *field);
    let word = take_while(1.., ('a'..='z', '_'));
    spaced(word.verify_map(field)).map(Variable::Field).context(expects(FIELDS)).parse_next(input)
}

fn property_name(input: &mut Input<'_>) -> ModalResult<String> {
    let mut parts: Vec<&str> = Vec::new();
    while let Some(part) = opt(delimited('"', take_till(0.., '"'), '"')).parse_next(input)? {
        parts.push(part);
    }
    if matches!(parts[..], [] | [""]) {
        return take_while(1.., is_in_name).map(str::to_owned).parse_next(input);
    }
    Ok(parts.join("\""))
}

/// Parses the rest of a test, after its first operand.
pub(super) fn value_test(input: &mut Input<'_>, left: Operand) -> ModalResult<Expression> {
    input.state.is_extended = true;
    let test = |predicate, is_negated| {
        Ok(Expression::Value(Box::new(ValueTest { operand: left, predicate, is_negated })))
    };
    if let Some(comparison) = opt(spaced(comparison)).parse_next(input)? {
        if !input.state.options.doubles
            && let Some(digits) = opt(long_number).parse_next(input)?
        {
            input.state.has_long_number = true;
            return test(Predicate::Compare(comparison, Operand::LongNumber(digits)), false);
        }
        return test(Predicate::Compare(comparison, operand(input)?), false);
    }
    let is_null_test = takes_word(input, "is")?;
    let is_negated = takes_word(input, "not")?;
    if is_null_test {
        keyword("null").context(expects("`null`")).parse_next(input)?;
        return test(Predicate::IsNull, is_negated);
    }
    if takes_word(input, "in")? {
        sign(input, '(', "`(`")?;
        let list = separated(1.., cut_err(operand), spaced(',')).parse_next(input)?;
        sign(input, ')', "`,` or `)`")?;
        return test(Predicate::In(list), is_negated);
    }
    keyword("like").context(expects("a comparison, `in`, `like` or `is null`")).parse_next(input)?;
    let pattern = operand(input)?;
    let character = cut_err(text.verify_map(|text| text.parse::<char>().ok()));
    let escape =
        opt(preceded(keyword("escape"), character.context(expects("one character")))).parse_next(input)?;
    let compiled = pattern.constant_text().map(|text| LikePattern::new(text, escape));
    test(
        Predicate::Like { pattern, escape, compiled: compiled.transpose().map_err(limit_error)? },
        is_negated,
    )
}

pub(super) fn operand(input: &mut Input<'_>) -> ModalResult<Operand> {
    calculation(input, &[('+', Operator::Add), ('-', Operator::Subtract)], product)
}

fn product(input: &mut Input<'_>) -> ModalResult<Operand> {
    calculation(
        input,
        &[('*', Operator::Multiply), ('/', Operator::Divide), ('%', Operator::Remainder)],
        factor,
    )
}

fn calculation(
    input: &mut Input<'_>,
    operators: &[(char, Operator)],
    part: fn(&mut Input<'_>) -> ModalResult<Operand>,
) -> ModalResult<Operand> {
    let first = part(input)?;
    let known = |found: char| operators.iter().find(|(sign, _)| *sign == found);
    let mut steps = Vec::new();
    while let Some((_, operator)) = opt(spaced(any.verify_map(known))).parse_next(input)? {
        count_test(input)?;
        steps.push((*operator, part(input)?));
    }
    Ok(if steps.is_empty() { first } else { Operand::Calculation(Box::new(first), steps) })
}

fn factor(input: &mut Input<'_>) -> ModalResult<Operand> {
    let options = input.state.options;
    if options.doubles
        && let Some(constant) = opt(double).parse_next(input)?
    {
        return Ok(Operand::Constant(Some(Value::Double(constant))));
    }
    if let Some(number) = opt(number).parse_next(input)? {
        let kind = if number.scale() == 0 { NumberKind::Integer } else { NumberKind::Fraction };
        return Ok(Operand::Constant(Some(Value::Number(number, kind))));
    }
    match opt(peek(any)).parse_next(input)? {
        Some('$') if input.starts_with("$(") => {
            Ok(Operand::Lookup { name: Box::new(preceded('$', factor).parse_next(input)?), options })
        }
        Some('$' | '@') => variable(input).map(Operand::Variable),
        Some('\'') => Ok(Operand::Constant(Some(Value::Text(text(input)?.into_bytes().into())))),
        Some(first @ ('-' | '(')) => {
            spaced(first).parse_next(input)?;
            nest(input)?;
            let inner =
                if first == '-' { Operand::Negative(Box::new(factor(input)?)) } else { operand(input)? };
            if first == '(' {
                sign(input, ')', "`)`")?;
            }
            input.state.nesting -= 1;
            Ok(inner)
        }
        _ => named_constant(input).map(Operand::Constant),
    }
}

fn named_constant(input: &mut Input<'_>) -> ModalResult<Option<Value<'static>>> {
    for (word, kind) in [("timestamp", NumberKind::Timestamp), ("timespan", NumberKind::Timespan)] {
        if takes_word(input, word)? {
            sign(input, '(', "`(`")?;
            let ms = number.context(expects("milliseconds")).parse_next(input)?;
            sign(input, ')', "`)`")?;
            return Ok(Some(Value::Number(ms, kind)));
        }
    }
    alt((boolean.map(|value| Some(Value::Boolean(value))), keyword("null").value(None)))
        .context(expects("`$name`, `@field`, a text in single quotes, a number of at most 28 digits"))
        .parse_next(input)
}

pub(super) fn boolean(input: &mut Input<'_>) -> ModalResult<bool> {
    alt((keyword("true").value(true), keyword("false").value(false))).parse_next(input)
}
