"""Builds a TLS context from librdkafka's properties."""

from __future__ import annotations

import secrets
import ssl
import tempfile
from pathlib import Path

from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
    pkcs12,
)

from .errors import UNSUPPORTED, failure

#: librdkafka finds these, and some builds of Python do not.
SYSTEM_BUNDLES = ("/etc/ssl/cert.pem", "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/cert.pem")


def context(config: dict[str, str]) -> ssl.SSLContext:
    for key in ("ssl.engine.location", "ssl.ca.pem", "ssl.certificate.pem", "ssl.key.pem"):
        if config.get(key):
            raise failure(UNSUPPORTED, f"only librdkafka can use {key}")
    tls = trusting(config.get("ssl.ca.location"))
    tls.check_hostname = config.get("ssl.endpoint.identification.algorithm", "").lower() != "none"
    if config.get("enable.ssl.certificate.verification", "").lower() in ("false", "f", "0"):
        tls.check_hostname = False
        tls.verify_mode = ssl.CERT_NONE
    if revocations := config.get("ssl.crl.location"):
        tls.load_verify_locations(revocations)
        tls.verify_flags |= ssl.VERIFY_CRL_CHECK_LEAF
    if ciphers := config.get("ssl.cipher.suites"):
        tls.set_ciphers(ciphers)
    if certificate := config.get("ssl.certificate.location"):
        tls.load_cert_chain(certificate, config.get("ssl.key.location"), config.get("ssl.key.password", ""))
    if keystore := config.get("ssl.keystore.location"):
        _load_keystore(tls, Path(keystore), config.get("ssl.keystore.password", ""))
    return tls


def trusting(authorities: str | None) -> ssl.SSLContext:
    """Trusts the CAs in this file or directory, or else those of the system."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if not authorities or authorities == "probe":
        tls.load_default_certs()
        for bundle in filter(Path.is_file, map(Path, SYSTEM_BUNDLES)):
            tls.load_verify_locations(bundle)
    elif Path(authorities).is_dir():
        tls.load_verify_locations(capath=authorities)
    else:
        tls.load_verify_locations(authorities)
    return tls


def _load_keystore(tls: ssl.SSLContext, path: Path, password: str) -> None:
    key, certificate, chain = pkcs12.load_key_and_certificates(path.read_bytes(), password.encode())
    if key is None or certificate is None:
        raise ValueError(f"{path} has no key with a certificate")
    # Python loads keys only from files, so the key is encrypted with a secret that stays in memory.
    secret = secrets.token_hex().encode()
    with tempfile.NamedTemporaryFile() as file:
        file.write(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(secret)))
        file.writelines(one.public_bytes(Encoding.PEM) for one in [certificate, *chain])
        file.flush()
        tls.load_cert_chain(file.name, password=secret)
