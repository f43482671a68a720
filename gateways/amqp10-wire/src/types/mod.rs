//! Part 1 of the specification: the type system and its encodings.

pub(crate) mod value;

pub(crate) mod map;
pub(crate) mod symbol;

pub(crate) mod format_code;

pub(crate) mod decode;
pub(crate) mod encode;

pub(crate) mod composite;
pub(crate) mod descriptor;
pub(crate) mod field;
