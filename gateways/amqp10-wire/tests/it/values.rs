use bytes::Bytes;
use phalanx_amqp10_wire::limits::{ELEMENT_COUNT_MAX, NESTING_DEPTH_MAX};
use phalanx_amqp10_wire::*;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::client::unhex;

fn decode(hex: &str) -> Result<Value, DecodeError> {
    Value::decode(&unhex(hex))
}

#[test]
fn every_encoding_is_read_and_the_first_is_written() {
    let table: &[(Value, &[&str])] = &[
        (Value::Null, &["40"]),
        (true.into(), &["41", "56 01"]),
        (false.into(), &["42", "56 00"]),
        (200_u8.into(), &["50 c8"]),
        (258_u16.into(), &["60 0102"]),
        (0_u32.into(), &["43", "52 00", "70 00000000"]),
        (255_u32.into(), &["52 ff"]),
        (256_u32.into(), &["70 00000100"]),
        (0_u64.into(), &["44", "53 00", "80 0000000000000000"]),
        ((-1_i8).into(), &["51 ff"]),
        ((-2_i16).into(), &["61 fffe"]),
        ((-128_i32).into(), &["54 80", "71 ffffff80"]),
        (128_i32.into(), &["71 00000080"]),
        ((-1_i64).into(), &["55 ff", "81 ffffffffffffffff"]),
        (1.5_f32.into(), &["72 3fc00000"]),
        (1.5_f64.into(), &["82 3ff8000000000000"]),
        (Value::Decimal32([1; 4]), &["74 01010101"]),
        (Value::Decimal64([1; 8]), &["84 0101010101010101"]),
        (Value::Decimal128([1; 16]), &["94 01010101010101010101010101010101"]),
        ('€'.into(), &["73 000020ac"]),
        (Value::Timestamp(-1), &["83 ffffffffffffffff"]),
        (Value::Uuid([2; 16]), &["98 02020202020202020202020202020202"]),
        (Bytes::from("a").into(), &["a0 01 61", "b0 00000001 61"]),
        ("a".into(), &["a1 01 61", "b1 00000001 61"]),
        (Value::symbol("a"), &["a3 01 61", "b3 00000001 61"]),
        (Value::List(vec![]), &["45", "c0 01 00", "d0 00000004 00000000"]),
        (Map::new().with(true, false).into(), &["c1 03 02 41 42", "d1 00000006 00000002 41 42"]),
        (Value::array(Type::Int, vec![1.into()]), &["e0 06 01 71 00000001", "f0 00000006 00000001 54 01"]),
        (Value::array(Type::Null, vec![]), &["e0 02 00 40", "e0 01 00"]),
        (Value::described(7, true), &["00 53 07 41"]),
    ];
    for (value, encodings) in table {
        assert_eq!(value.to_bytes(), unhex(encodings[0]), "{value:?}");
        for encoding in *encodings {
            assert_eq!(decode(encoding).as_ref(), Ok(value));
        }
    }
}

#[test]
fn sizes_and_counts_that_lie_are_refused() {
    for too_long in ["b0 ffffffff 00", "d0 ffffffff 00000001 40", "c0 02 02 40 40", "c0 03 01 a0 01 61"] {
        assert_eq!(decode(too_long), Err(DecodeError::Truncated), "{too_long}");
    }
    for wrong in ["c0 03 01 40 40", "c1 02 01 40", "a1 01 ff", "73 0000d800", "40 40"] {
        assert!(matches!(decode(wrong), Err(DecodeError::Invalid(_))), "{wrong}");
    }
    assert_eq!(decode("e0 02 00 01"), Err(DecodeError::FormatCode(1)));
}

#[test]
fn elements_without_width_cannot_multiply_the_input() {
    assert_eq!(decode("e0 02 ff 41").unwrap().as_list().unwrap().len(), 255);
    for bomb in ["f0 00000005 ffffffff 40", "f0 00000005 00001000 45", "e0 08 02 e0 02ff40 02ff40"] {
        assert!(matches!(decode(bomb), Err(DecodeError::TooManyElements { .. })), "{bomb}");
    }
}

#[test]
fn elements_are_limited_in_a_large_input_too() {
    let nulls = |count| Value::decode(&Value::List(vec![Value::Null; count]).to_bytes()).err();
    assert_eq!(nulls(ELEMENT_COUNT_MAX), None);
    assert_eq!(
        nulls(ELEMENT_COUNT_MAX + 1),
        Some(DecodeError::TooManyElements { count_max: ELEMENT_COUNT_MAX })
    );
}

#[test]
fn nesting_of_every_kind_is_limited() {
    let wrappers: [fn(Value) -> Value; 5] = [
        |inner| vec![inner].into(),
        |inner| Map::new().with(inner, 1).into(),
        |inner| Value::array(Type::of(&inner).unwrap(), vec![inner]),
        |inner| Value::described(1, inner),
        |descriptor| Described { descriptor, value: Value::Null }.into(),
    ];
    for wrap in wrappers {
        let deepest = (0..NESTING_DEPTH_MAX).fold(Value::Null, |inner, _| wrap(inner));
        assert_eq!(Value::decode(&deepest.to_bytes()).as_ref(), Ok(&deepest));
        assert_eq!(Value::decode(&wrap(deepest).to_bytes()), Err(DecodeError::TooDeep));
    }
}

#[test]
fn an_array_of_mixed_types_is_written_as_a_list() {
    let elements = vec![1.into(), Value::described(1, 2)];
    assert_eq!(Value::array(Type::Int, elements.clone()).to_bytes(), Value::List(elements).to_bytes());
}

#[test]
fn a_map_takes_a_string_and_a_symbol_for_the_same_key() {
    let mut map = Map::new().with("a", 1).with(Value::symbol("a"), 2);
    assert_eq!((map.len(), map.get("a")), (1, Some(&2.into())));
    map.push("a", 3);
    assert_eq!((map.remove("a"), map.len()), (Some(2.into()), 0));
}

fn any_value() -> BoxedStrategy<Value> {
    let leaf = (0..12_usize, any::<i64>(), 0..64, 0..300_usize).prop_map(|(kind, number, shift, length)| {
        let number: i64 = number >> shift;
        match kind {
            0 => Value::Null,
            1 => (number > 0).into(),
            2 => (number as u32).into(),
            3 => (number as u64).into(),
            4 => (number as i32).into(),
            5 => number.into(),
            6 => (number as f64).into(),
            7 => Value::Timestamp(number),
            8 => Value::Uuid(i128::from(number).to_be_bytes()),
            9 => Bytes::from(vec![number as u8; length]).into(),
            10 => "é".repeat(length / 2).into(),
            _ => Value::symbol("s".repeat(length)),
        }
    });
    let compound = |(kind, first, rest): (u8, Value, Vec<Value>)| match (kind, Type::of(&first)) {
        (0, _) => Value::List(rest),
        (1, _) => Value::Map(rest.into_iter().map(|key| (key, first.clone())).collect()),
        (2, Some(element_type)) => Value::array(element_type, vec![first; rest.len()]),
        (3, Some(element_type)) => Array { descriptors: rest, element_type, elements: vec![first; 2] }.into(),
        _ => Described { descriptor: first, value: rest.into() }.into(),
    };
    leaf.prop_recursive(4, 32, 4, move |inner| (0..5_u8, inner.clone(), vec(inner, 0..4)).prop_map(compound))
        .boxed()
}

proptest! {
    #[test]
    fn a_value_comes_back_and_is_refused_when_cut_at_any_byte(value in any_value()) {
        let bytes = value.to_bytes();
        prop_assert_eq!(Value::decode(&bytes), Ok(value));
        for cut in 0..bytes.len() {
            prop_assert!(Value::decode(&bytes.slice(..cut)).is_err(), "{cut}");
        }
    }
}
