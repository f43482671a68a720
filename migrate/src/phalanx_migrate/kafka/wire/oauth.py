"""Obtains tokens for SASL OAUTHBEARER, as configured by the properties `sasl.oauthbearer.*`."""

from __future__ import annotations

import json
import time
import uuid
from base64 import b64encode, urlsafe_b64encode
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import Request, urlopen

from cryptography.hazmat.primitives.asymmetric import ec, padding, utils
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from . import tls
from .errors import UNSUPPORTED, failure

PREFIX = "sasl.oauthbearer."
JWT_BEARER = "urn:ietf:params:oauth:grant-type:jwt-bearer"
TIMEOUT_S = 20
RESPONSE_BYTES_MAX = 1 << 20


def token(config: dict[str, str]) -> tuple[str, list[str]]:
    """A new token, and the SASL extensions as `KEY=VALUE`."""
    options = {
        key.removeprefix(PREFIX).removeprefix("client.credentials."): value
        for key, value in config.items()
        if key.startswith(PREFIX)
    }
    for key in ("metadata.authentication.type", "assertion.private.key.pem"):
        if options.get(key, "none").lower() != "none":
            raise failure(UNSUPPORTED, f"only librdkafka can use {PREFIX}{key}")
    if options.get("method", "").lower() != "oidc":
        return _unsecured(options.get("config", "").split())
    extensions = [one.strip() for one in options.get("extensions", "").split(",") if one.strip()]
    return _request(options, config.get("https.ca.location")), extensions


def _request(options: dict[str, str], authorities: str | None) -> str:
    request = Request(options["token.endpoint.url"], headers={"Accept": "application/json"})
    form = {"grant_type": options.get("grant.type", "client_credentials")}
    if scope := options.get("scope"):
        form["scope"] = scope
    if form["grant_type"] == JWT_BEARER:
        form["assertion"] = _assertion(options)
    else:
        login = b64encode(f"{options['client.id']}:{options['client.secret']}".encode()).decode()
        request.add_unredirected_header("Authorization", f"Basic {login}")
    with urlopen(request, urlencode(form).encode(), TIMEOUT_S, context=tls.trusting(authorities)) as response:
        tokens = json.loads(response.read(RESPONSE_BYTES_MAX))
    return str(tokens.get("access_token") or tokens["id_token"])


def _assertion(options: dict[str, str]) -> str:
    """RFC 7523. The defaults are librdkafka's."""
    if path := options.get("assertion.file"):
        return Path(path).read_text().strip()
    path = options.get("assertion.jwt.template.file")
    template = json.loads(Path(path).read_text()) if path else {}
    header = {**template.get("header", {}), "alg": options.get("assertion.algorithm", "RS256"), "typ": "JWT"}
    claims = template.get("payload", {})
    for name in ("aud", "iss", "sub"):
        if value := options.get(f"assertion.claim.{name}"):
            claims[name] = value
    claims["iat"] = int(time.time())
    claims["exp"] = claims["iat"] + int(options.get("assertion.claim.exp.seconds", 300))
    claims["nbf"] = claims["iat"] - int(options.get("assertion.claim.nbf.seconds", 60))
    if options.get("assertion.claim.jti.include", "").lower() in ("true", "t", "1"):
        claims["jti"] = str(uuid.uuid4())
    passphrase = options.get("assertion.private.key.passphrase", "").encode() or None
    key: Any = load_pem_private_key(Path(options["assertion.private.key.file"]).read_bytes(), passphrase)
    content = _unsigned(header, claims)
    if isinstance(key, ec.EllipticCurvePrivateKey):
        numbers = utils.decode_dss_signature(key.sign(content.encode(), ec.ECDSA(SHA256())))
        signature = b"".join(number.to_bytes(32, "big") for number in numbers)
    else:
        signature = key.sign(content.encode(), padding.PKCS1v15(), SHA256())
    return f"{content}.{_base64url(signature)}"


def _unsecured(words: list[str]) -> tuple[str, list[str]]:
    """The token without a signature that brokers for development accept (KIP-255)."""
    options = dict(word.split("=", 1) for word in words)
    claims: dict[str, Any] = {options.get("principalClaimName", "sub"): options["principal"]}
    claims["iat"] = int(time.time())
    claims["exp"] = claims["iat"] + int(options.get("lifeSeconds", 3600))
    if scope := options.get("scope"):
        claims[options.get("scopeClaimName", "scope")] = scope.split(",")
    extensions = [word.removeprefix("extension_") for word in words if word.startswith("extension_")]
    return _unsigned({"alg": "none"}, claims) + ".", extensions


def _unsigned(header: dict[str, Any], claims: dict[str, Any]) -> str:
    return ".".join(_base64url(json.dumps(part).encode()) for part in (header, claims))


def _base64url(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")
