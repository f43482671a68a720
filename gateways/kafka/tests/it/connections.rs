use phalanx_gateway::{AccessKey, Directory};
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_gateway_kafka::codec::{ApiKey, ErrorCode, decode_response, encode_request};
use tokio::io::AsyncWriteExt as _;

use crate::support::*;

struct NoUsers;

impl Directory for NoUsers {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }
    fn is_proof_required(&self) -> bool {
        true
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_version_of_api_versions_is_answered_in_version_0() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    client.socket.write_all(&encode_request(9, 1, "", &ApiVersionsRequest::default())).await.unwrap();
    let (_, response) = decode_response::<ApiVersionsRequest>(0, client.frame().await.unwrap()).unwrap();
    assert_eq!((response.error, response.apis.len()), (ErrorCode::UnsupportedVersion, ApiKey::ALL.len()));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_malformed_too_large_or_never_complete_closes_only_its_connection() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let unknown_call = b"\0\0\0\x0a\x03\xe7\0\0\0\0\0\x01\0\0";
    let two_billion_topics = b"\0\0\0\x0e\0\x03\0\x01\0\0\0\x01\0\0\x7f\xff\xff\xff";
    let begun_produce = b"\x01\0\0\0\0\0";
    for bytes in
        [&unknown_call[..], two_billion_topics, begun_produce, b"\x7f\xff\xff\xff", b"GET / HTTP/1.1"]
    {
        let mut other = fixture.gateway.connect();
        other.socket.write_all(bytes).await.unwrap();
        assert_eq!(other.frame().await, None);
    }
    fixture.gateway.until_metric("phalanx_kafka_memory_bytes{pool=\"requests\"}", 0).await;
    assert_eq!(client.produce(batch(&["a"])).await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn with_access_rules_nothing_but_the_login_is_answered_before_it() {
    let (fixture, _client) = Fixture::start(&[]).await;
    let gateway = TestGateway::start(&fixture.native, alone(), NoUsers);
    let mut client = gateway.connect();
    assert_eq!(client.call(ApiVersionsRequest::default()).await.error, ErrorCode::None);
    client.send(MetadataRequest::default()).await;
    assert_eq!(client.frame().await, None);

    let mut client = gateway.connect();
    let handshake = |mechanism: &str| SaslHandshakeRequest { mechanism: mechanism.into() };
    assert_eq!(client.call(handshake("GSSAPI")).await.error, ErrorCode::UnsupportedSaslMechanism);
    assert_eq!(client.call(handshake("PLAIN")).await.error, ErrorCode::None);
    let refused = client.call(SaslAuthenticateRequest { token: "\0ann\0guess".into() }).await;
    assert_eq!((refused.error, client.frame().await), (ErrorCode::SaslAuthenticationFailed, None));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_takes_no_responses_gives_their_memory_back() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    client.produce(batch(&[&"x".repeat(200_000)])).await.unwrap();
    client.send(fetch(&[(0, 0)], 0)).await;
    fixture.gateway.until_metric("phalanx_kafka_connections", 0).await;
    fixture.gateway.until_metric("phalanx_kafka_memory_bytes{pool=\"responses\"}", 0).await;
}
