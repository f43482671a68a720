//! Asks a node whether it is ready, by its `/readyz`.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Time limit of one request.
const REQUEST_DEADLINE: Duration = Duration::from_secs(2);
/// Largest response that is read, bytes.
const RESPONSE_BYTES_MAX: u64 = 64 * 1024;

/// Returns `Ok` if the node at this admin port is ready, and otherwise its response.
pub async fn check_ready(admin_port: u16) -> Result<(), String> {
    let answer = tokio::time::timeout(REQUEST_DEADLINE, ask(admin_port)).await;
    let answer = answer.map_err(|_| "no answer".to_owned())?.map_err(|error| error.to_string())?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    match head.split(' ').nth(1) {
        Some("200") => Ok(()),
        _ => Err(body.trim().to_owned()),
    }
}

async fn ask(port: u16) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    stream.write_all(b"GET /readyz HTTP/1.0\r\nHost: localhost\r\nConnection: close\r\n\r\n").await?;
    let mut answer = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut answer).await?;
    Ok(answer)
}
