//! Tests of rejections, hostile input and compatibility. `tests/clients/test_schemas.py` checks ordinary
//! messages against other implementations.

use serde_json::{Value, json};

use super::definition::Encoding::{Binary, Json};
use super::definition::Language::{Avro, Protobuf};
use super::definition::{Definition, Violation};

/// An empty `reason` stands for success.
#[track_caller]
fn expect<T>(outcome: Result<T, Violation>, reason: &str) {
    let found = outcome.err().map(|error| error.to_string()).unwrap_or_default();
    assert!(found.contains(reason) && found.is_empty() == reason.is_empty(), "{found:?} is not {reason:?}");
}

fn avro(json: &Value) -> Definition {
    Definition::parse(Avro, &json.to_string()).unwrap()
}

fn record(name: &str, fields: Value) -> Value {
    json!({ "type": "record", "name": name, "fields": fields })
}

fn protobuf(members: &str) -> Definition {
    Definition::parse(Protobuf, &format!("message M {{ {members} }}")).unwrap()
}

/// A union of records, each of which has the one before it twice.
fn doubling_records(count: usize) -> Value {
    let doubling = |number: usize| {
        let earlier = number.checked_sub(1).map_or("null".to_owned(), |earlier| format!("R{earlier}"));
        let field = |name| json!({ "name": name, "type": earlier });
        record(&format!("R{number}"), json!([field("a"), field("b")]))
    };
    (0..count).map(doubling).collect()
}

#[test]
fn a_wrong_avro_definition_is_refused_with_its_reason() {
    for (json, reason) in [
        (json!("Missing"), "Missing is not defined"),
        (json!(["int", "int"]), "int twice"),
        (json!([["int"]]), "contains a union"),
        (json!({ "type": "array" }), "\"items\" is missing"),
        (json!({ "type": "fixed", "name": "F", "size": -1 }), "size"),
        (json!({ "type": "enum", "name": "E", "symbols": ["A"], "default": "B" }), "default"),
        (record("1st", json!([])), "a name must match"),
        (record("R", json!([{ "name": "a", "type": record("R", json!([])) }])), "defined twice"),
        (record("R", json!([{ "name": "a", "type": "int", "default": "1" }])), "field a: the default"),
        (record(&"n.".repeat(300), json!([])), "more than 512 bytes"),
        (json!(" ".repeat(400_000)), "more than 307200 bytes"),
    ] {
        expect(Definition::parse(Avro, &json.to_string()), reason);
    }
    expect(Definition::parse(Avro, &"[".repeat(100_000)), "recursion limit");
}

#[test]
fn a_wrong_or_hostile_proto_file_is_refused_with_its_reason() {
    let long_string = |count| format!("option go_package = '{}'; message M {{}}", "é".repeat(count));
    for (text, reason) in [
        ("/*\n*/ message M { // }\n optional int32 = 1; }", "line 3"),
        ("message M { optional Missing a = 1; }", "Missing"),
        ("import 'other.proto'; message M {}", "imports are not supported"),
        ("message M {} message N {}", "2 messages"),
        ("package google.protobuf; message FileOptions {}", "reserved"),
        ("message M { reserved 1 to 9, 5; }", "overlap"),
        ("message M { extensions 1, 2 [a = 1]; }", "options of extensions"),
        ("message M { extend M {} }", "`extend`"),
        (&"message M {".repeat(20_000), "nested more than 32"),
        (&r#"message M { option a = "\"}"; /* } */"#.repeat(5_000), "nested more than 32"),
        (&"message M { # }\n".repeat(5_000), "comment"),
        (&("message M {".repeat(32) + &"}".repeat(32)), ""),
        (&format!("package {}a; message M {{}}", "a.".repeat(300)), "more than 512 bytes"),
        (&";".repeat(30_000), "statements"),
        (&long_string(2_000), ""),
        (&long_string(100_000), "a statement is over"),
        (&format!("// {}\nmessage M {{}}", "é".repeat(100_000)), ""),
    ] {
        expect(Definition::parse(Protobuf, text), reason);
    }
}

#[test]
fn a_few_bytes_cannot_stand_for_endless_work() {
    let nulls = avro(&json!({ "type": "array", "items": "null" }));
    expect(nulls.check(Binary, b"\xd0\x0f\0"), "");
    expect(nulls.check(Binary, b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01\0"), "too many values");
    expect(nulls.check(Binary, b"\x01\x02\0"), "wrong size");
    expect(avro(&json!("bytes")).check(Binary, b"\xfe\xff\xff\xff\xff\x7f"), "ends too early");
    let doubling = avro(&doubling_records(2_000));
    expect(doubling.check(Binary, &[126]), "too many values");
    expect(doubling.check_compatible(&doubling), "");
}

#[test]
fn recursive_types_take_messages_of_a_limited_depth() {
    let list = avro(&record("R", json!([{ "name": "next", "type": ["null", "R"] }])));
    let tree = protobuf("optional M next = 1;");
    for (depth, reason) in [(99, ""), (100_000, "nested more than 100")] {
        let nested = |open: &str, close: &str| open.repeat(depth) + r#"{"next":null}"# + &close.repeat(depth);
        expect(list.check(Binary, &[vec![2; depth], vec![0]].concat()), reason);
        expect(list.check(Json, nested(r#"{"next":{"R":"#, "}}").as_bytes()), reason);
        expect(tree.check(Json, nested(r#"{"next":"#, "}").as_bytes()), reason);
        let unknown_groups = [vec![0x13; depth], vec![0x14; depth]].concat();
        expect(tree.check(Binary, &unknown_groups), reason);
    }
    let endless = avro(&record("R", json!([{ "name": "itself", "type": "R" }])));
    expect(endless.check(Binary, b""), "nested more than 100");
}

#[test]
fn avro_in_json_needs_each_field_once_and_the_branch_of_each_union() {
    let schema = avro(&record("R", json!([{ "name": "a", "type": ["null", "int"], "default": null }])));
    for (message, reason) in [
        (r#" { "\u0061" : { "int" : -1 } } "#, ""),
        (r#"{"a": 1}"#, "field a: a value of a union"),
        (r#"{"a": {"int": 1, "null": null}}"#, "a value of a union"),
        (r#"{"a": {"int": 2147483648}}"#, "the type int"),
        (r#"{"a": null, "a": null}"#, "twice"),
        (r#"{"a": null, "b": 1}"#, "no field b"),
        (r#"{"a": null} {}"#, "trailing characters"),
        ("{}", "a is missing"),
    ] {
        expect(schema.check(Json, message.as_bytes()), reason);
    }
}

#[test]
fn avro_revisions_must_read_each_other() {
    let with = |field: Value| record("R", json!([field]));
    let symbols =
        |symbols, default| json!({ "type": "enum", "name": "E", "symbols": symbols, "default": default });
    let renamed = |name, alias| with(json!({ "name": name, "aliases": [alias], "type": "int" }));
    for (one, other, reason) in [
        (record("R", json!([])), with(json!({ "name": "a", "type": "int", "default": 0 })), ""),
        (record("R", json!([])), with(json!({ "name": "a", "type": "int" })), "has no default"),
        (record("R", json!([])), record("S", json!([])), "cannot be read"),
        (renamed("a", "b"), renamed("b", "a"), ""),
        (json!("int"), json!("long"), "long cannot be read as int"),
        (json!(["null", "string"]), json!(["bytes", "null"]), ""),
        (json!(["null", "string"]), json!("string"), "null cannot be read"),
        (symbols(vec!["A"], None), symbols(vec!["A", "B"], None), "symbols"),
        (symbols(vec!["A"], Some("A")), symbols(vec!["A", "B"], None), ""),
    ] {
        expect(avro(&one).check_compatible(&avro(&other)), reason);
        expect(avro(&other).check_compatible(&avro(&one)), reason);
    }
}

#[test]
fn protobuf_revisions_differ_only_in_fields_that_are_not_required() {
    let nested =
        |members| protobuf(&format!("optional M m = 1; optional N n = 2; message N {{ {members} }}"));
    let first = nested("optional int32 a = 1; optional E e = 2; enum E { A = 0; }");
    for (members, reason) in [
        ("optional int32 a = 1; repeated string b = 3;", ""),
        ("required string b = 3;", "required"),
        ("optional int64 a = 1;", "type"),
        ("optional int32 b = 1;", "renamed"),
        ("optional int32 a = 3;", "number"),
        ("repeated int32 a = 1;", "label"),
        ("oneof o { int32 a = 1; }", "oneof"),
        ("optional E e = 2; enum E { A = 0; B = 1; }", "enum"),
    ] {
        expect(first.check_compatible(&nested(members)), reason);
    }
    expect(first.check_compatible(&avro(&json!("int"))), "cannot change");
}

#[test]
fn cycles_that_pair_each_type_with_each_other_are_not_compared_to_their_end() {
    let cycle = |length: usize| {
        let link = |number| format!("message N{number} {{ optional N{} n = 1; }}", (number + 1) % length);
        protobuf(&((0..length).map(link).collect::<String>() + "optional N0 n = 1;"))
    };
    expect(cycle(500).check_compatible(&cycle(501)), "too many pairs");
}
