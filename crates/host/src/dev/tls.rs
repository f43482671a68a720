//! TLS beside plain connections on one port, for clients that cannot be told to do without it.
//!
//! The certificate signs itself and is no authority, so whoever trusts it trusts nothing else by it.

use std::error::Error as StdError;
use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use phalanx_gateway::{Accepted, Listener, Peer};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// A record of the type `handshake`.
const CLIENT_HELLO: &[u8] = b"\x16\x03";
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const HANDSHAKE_COUNT_MAX: usize = 1024;

pub(super) struct DevTls {
    pub(super) certificate_path: PathBuf,
    acceptor: TlsAcceptor,
}

impl DevTls {
    /// Makes a certificate for `host` and loopback, unless an earlier run has left one: programs that trust
    /// it may still run.
    pub(super) fn open(data_dir: &Path, host: &str) -> Result<Self, Box<dyn StdError>> {
        let certificate_path = data_dir.join(format!("{host}.pem"));
        let key_dir = data_dir.join("keys");
        let key_path = key_dir.join(format!("{host}.key"));
        let acceptor = match load(&certificate_path, &key_path) {
            Ok(acceptor) => acceptor,
            Err(_) => {
                let names = [host, "localhost", "127.0.0.1", "::1"].map(str::to_owned);
                let made = rcgen::generate_simple_self_signed(names)?;
                DirBuilder::new().recursive(true).mode(0o700).create(key_dir)?;
                fs::write(&key_path, made.signing_key.serialize_pem())?;
                fs::write(&certificate_path, made.cert.pem())?;
                // Clients may run as other users. A volume without modes refuses this, and needs none.
                let _ = fs::set_permissions(&certificate_path, Permissions::from_mode(0o644));
                load(&certificate_path, &key_path)?
            }
        };
        Ok(Self { certificate_path, acceptor })
    }

    pub(super) fn offer_on(&self, mut listener: Listener) -> Listener {
        let acceptor = self.acceptor.clone();
        let handshakes =
            listener.split_off(&[CLIENT_HELLO]).clients.map_ok(move |Accepted { socket, peer }| {
                let handshake = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(socket));
                async move {
                    let Ok(Ok(socket)) = handshake.await else { return Ok(None) };
                    Ok(Some(Accepted { socket: Box::new(socket), peer: Peer { is_tls: true, ..peer } }))
                }
            });
        let secured = handshakes.try_buffer_unordered(HANDSHAKE_COUNT_MAX).try_filter_map(future::ok);
        listener.clients = stream::select(listener.clients, secured).boxed();
        listener
    }
}

fn load(certificate: &Path, key: &Path) -> Result<TlsAcceptor, Box<dyn StdError>> {
    #[expect(deprecated, reason = "the other provider is a large C library: see ADR 0013")]
    let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(
            vec![CertificateDer::from_pem_file(certificate)?],
            PrivateKeyDer::from_pem_file(key)?,
        )?;
    Ok(Arc::new(config).into())
}
