//! The floating-point numbers of `use doubles`, whose arithmetic matches that of Java and C#.
//!
//! Replicas agree, because IEEE 754 defines every result of the five supported operators to the last bit.
//! Only the bits of a NaN may differ, and no result exposes them. Functions such as `powf` have no such
//! guarantee.

use crate::value::{NUMBER_BYTES_MAX, Operator};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Double(pub(crate) f64);

impl Double {
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(text).ok().filter(|text| text.len() <= NUMBER_BYTES_MAX)?;
        text.trim_ascii().parse().ok().map(Self)
    }

    /// The nearest `float`, which a double holds exactly.
    pub(crate) fn parse_float(text: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(text).ok().filter(|text| text.len() <= NUMBER_BYTES_MAX)?;
        text.trim_ascii().parse::<f32>().ok().map(|float| Self(float.into()))
    }

    pub(crate) fn calculate(self, operator: Operator, other: Self) -> Self {
        Self(match operator {
            Operator::Add => self.0 + other.0,
            Operator::Subtract => self.0 - other.0,
            Operator::Multiply => self.0 * other.0,
            Operator::Divide => self.0 / other.0,
            Operator::Remainder => self.0 % other.0,
        })
    }
}

/// Whether two filters have the same constant. Evaluation does not use it.
impl PartialEq for Double {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for Double {}
