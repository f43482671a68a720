//! The certificate that gateways present instead of the node's. It may be signed by any CA, such as a public
//! one.
//!
//! It is loaded separately from the node's files, so that a mistake in one does not block the renewal of the
//! other.

use std::fmt::Display;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;
use x509_parser::parse_x509_certificate;

use crate::config::TlsSection;
use crate::net::tls::TlsError;
use crate::net::tls_verifier::parse_certificates;

const CERTIFICATE_KEY: &str = "tls.gateway_certificate";
const OUT_OF_DATE: &str = "it has expired or is not valid yet, so clients refuse it";

#[derive(Debug)]
pub(super) struct GatewayCertificate(Mutex<GatewayChain>);

#[derive(Debug)]
struct GatewayChain {
    pem: Vec<u8>,
    certified: Arc<CertifiedKey>,
}

impl GatewayCertificate {
    /// Reads the files; `None` if the configuration names none.
    pub(super) fn load(section: &TlsSection) -> Result<Option<Arc<Self>>, TlsError> {
        if section.gateway_certificate.as_os_str().is_empty() {
            return Ok(None);
        }
        let read = [&section.gateway_certificate, &section.gateway_key].map(std::fs::read);
        let chain = GatewayChain::parse(section, read)?;
        // The node starts anyway, because its cluster needs it.
        if !chain.is_valid_now() {
            tracing::error!("{CERTIFICATE_KEY}: {OUT_OF_DATE}");
        }
        Ok(Some(Arc::new(Self(Mutex::new(chain)))))
    }

    /// Reloads the files, and uses them if the certificate is valid and matches the key.
    pub(super) async fn reread(&self, section: &TlsSection) -> Result<(), TlsError> {
        let pem = tokio::fs::read(&section.gateway_certificate).await;
        let key = tokio::fs::read(&section.gateway_key).await;
        let chain = GatewayChain::parse(section, [pem, key])?;
        if !chain.is_valid_now() {
            return Err(TlsError::new(CERTIFICATE_KEY, &section.gateway_certificate, &OUT_OF_DATE));
        }
        let mut in_use = self.0.lock();
        if in_use.pem != chain.pem {
            *in_use = chain;
            tracing::info!("a new certificate of the gateways is in use");
        }
        Ok(())
    }

    pub(super) fn chain_pem(&self) -> Vec<u8> {
        self.0.lock().pem.clone()
    }
}

impl ResolvesServerCert for GatewayCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.lock().certified))
    }
}

impl GatewayChain {
    fn parse(section: &TlsSection, [pem, key]: [io::Result<Vec<u8>>; 2]) -> Result<Self, TlsError> {
        let wrong_chain =
            |why: &dyn Display| TlsError::new(CERTIFICATE_KEY, &section.gateway_certificate, why);
        let wrong_key = |why: &dyn Display| TlsError::new("tls.gateway_key", &section.gateway_key, why);
        let pem = pem.map_err(|error| wrong_chain(&error))?;
        let chain = parse_certificates(&pem).map_err(|why| wrong_chain(&why))?;
        let key = key.map_err(|error| wrong_key(&error))?;
        let key = PrivateKeyDer::from_pem_slice(&key).map_err(|error| wrong_key(&error))?;
        #[expect(deprecated, reason = "the other provider is a large C library: see ADR 0013")]
        let certified = CertifiedKey::from_der(chain, key, &ring::default_provider());
        Ok(Self { pem, certified: Arc::new(certified.map_err(|error| wrong_chain(&error))?) })
    }

    fn is_valid_now(&self) -> bool {
        parse_x509_certificate(&self.certified.cert[0]).is_ok_and(|(_, own)| own.validity().is_valid())
    }
}
