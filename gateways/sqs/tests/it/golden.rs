//! Requests of real clients, as files. See `tests/golden/README.md`.
#![cfg(debug_assertions)]

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use http::request::Parts;
use phalanx_gateway_sqs::auth::sigv4::Signature;
use phalanx_gateway_sqs::fuzzing::{GOLDEN_SIGNED, split_request};
use phalanx_gateway_sqs::wire::{json, query};
use serde_json::Value;

fn read(path: &Path) -> (Parts, Vec<u8>) {
    split_request(&std::fs::read(path).unwrap()).map(|(head, body)| (head, body.to_vec())).unwrap()
}

fn decode(head: &Parts, body: &[u8]) -> Value {
    if head.headers.contains_key("x-amz-target") {
        return json::decode(body).unwrap();
    }
    let in_url = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned();
    query::decode(in_url.chain(form_urlencoded::parse(body).into_owned())).unwrap()
}

fn golden_files() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let files: Vec<PathBuf> =
        files.filter(|path| path.extension().is_some_and(|end| end == "http")).collect();
    assert!(files.len() >= 5);
    files
}

#[test]
fn requests_of_real_clients_are_read_as_they_are_meant() {
    for path in golden_files() {
        let (head, body) = read(&path);
        let expected = std::fs::read_to_string(path.with_extension("json")).unwrap_or_default();
        let decoded = decode(&head, &body);
        assert_eq!(
            Some(&decoded),
            serde_json::from_str(&expected).ok().as_ref(),
            "{}:\n{decoded:#}",
            path.display()
        );
    }
}

#[test]
fn signatures_of_real_clients_match_the_secret_and_no_other() {
    for path in golden_files() {
        let (head, mut body) = read(&path);
        let signature = Signature::read(&head).unwrap().expect("it is signed");
        assert_eq!(signature.key_id, "PHXtest");
        let now = SystemTime::UNIX_EPOCH + GOLDEN_SIGNED;
        assert_eq!(signature.verify(&head, &body, "golden-secret", now), Ok(()), "{}", path.display());
        assert!(signature.verify(&head, &body, "another", now).is_err());
        body.push(b' ');
        assert!(signature.verify(&head, &body, "golden-secret", now).is_err());
    }
}

#[test]
fn a_signature_that_names_a_header_twice_is_refused_before_it_is_computed() {
    let request = include_str!("../golden/boto3-send.http").replace(";host;", ";host;host;");
    let refused = Signature::read(&split_request(request.as_bytes()).unwrap().0).unwrap_err();
    assert!(refused.message.contains("twice"), "{refused}");
}
