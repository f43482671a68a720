//! The section `[tls]`.

use std::path::PathBuf;

use serde::Deserialize;

/// `[tls]`: files in the PEM format, read again while the node runs.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TlsSection {
    /// `tls.ca`: certificates that sign those of nodes and clients.
    pub ca: PathBuf,
    /// `tls.certificate`: that of this node, followed by intermediate certificates.
    pub certificate: PathBuf,
    /// `tls.key`: the private key of this node's certificate.
    pub key: PathBuf,
    /// `tls.client_certificates`: clients must have a certificate, too.
    pub client_certificates: bool,
    /// `tls.gateway_certificate`: the chain that gateways show in place of the node's. Any CA may sign it.
    pub gateway_certificate: PathBuf,
    /// `tls.gateway_key`: the private key of the gateways' certificate.
    pub gateway_key: PathBuf,
    /// `tls.crl`: the lists of revoked certificates.
    pub crl: PathBuf,
}

impl TlsSection {
    /// Whether the listeners speak TLS.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.certificate.as_os_str().is_empty()
    }
}
