"""The connections to RabbitMQ: its management API, and AMQP for each thread and virtual host."""

from __future__ import annotations

import argparse
import base64
import json
import ssl
import threading
import urllib.request
from typing import Any
from urllib.parse import unquote, urlsplit

import pika

from ..model import MigrationError
from ..output import explain
from .properties import RawProperties

API_TIMEOUT_S = 60
API_HINT = "this requires the management plugin and a user with the administrator tag; see --management"
#: OpenSSL's X509_V_ERR_HOSTNAME_MISMATCH and X509_V_ERR_IP_ADDRESS_MISMATCH.
NAME_MISMATCH_CODES = (62, 64)
#: OpenSSL's X509_V_ERR_CERT_NOT_YET_VALID and X509_V_ERR_CERT_HAS_EXPIRED.
VALIDITY_CODES = (9, 10)


class Broker:
    def __init__(self, options: argparse.Namespace) -> None:
        self._url = options.source if "://" in options.source else f"amqp://{options.source}"
        amqp = urlsplit(self._url)
        if amqp.scheme not in ("amqp", "amqps") or not amqp.hostname:
            raise MigrationError("--from requires a URL such as amqp://USER:PASSWORD@HOST")
        self._is_tls = amqp.scheme == "amqps"
        #: The virtual host to migrate; empty for all of them.
        self.vhost: str = unquote(amqp.path[1:])
        host = f"[{amqp.hostname}]" if ":" in amqp.hostname else amqp.hostname
        scheme, port = ("https", 15671) if self._is_tls else ("http", 15672)
        address = options.management or f"{host}:{port}"
        api = urlsplit(address if "://" in address else f"{scheme}://{address}")
        if (options.from_ca or options.from_certificate) and not self._is_tls and api.scheme != "https":
            raise MigrationError("--from-ca and --from-certificate require an amqps:// or https:// URL")
        path = api.path.rstrip("/").removesuffix("/api")
        self._api_url = f"{api.scheme}://{api.netloc.rpartition('@')[2]}{path}/api"
        login = api if api.password else amqp
        secret = unquote(f"{login.username}:{login.password}") if login.password else "guest:guest"
        self._authorization = "Basic " + base64.b64encode(secret.encode()).decode()
        self._tls = _tls_context(options.from_ca, options.from_certificate)
        self._is_external = self._is_tls and bool(options.from_certificate) and not amqp.password
        self._channels: dict[tuple[threading.Thread, str], Any] = {}
        pika.spec.props[pika.BasicProperties.INDEX] = RawProperties

    def get(self, path: str) -> Any:
        request = urllib.request.Request(f"{self._api_url}/{path}")
        request.add_unredirected_header("Authorization", self._authorization)
        try:
            with urllib.request.urlopen(request, timeout=API_TIMEOUT_S, context=self._tls) as response:
                return json.load(response)
        except (OSError, ValueError) as error:
            hint = _tls_hint(getattr(error, "reason", None)) or _tls_hint(error) or API_HINT
            raise MigrationError(f"cannot read {request.full_url}: {error} ({hint})") from None

    def channel(self, vhost: str) -> Any:
        """This thread's channel for calls that hold no messages."""
        key = (threading.current_thread(), vhost)
        channel = self._channels.get(key)
        if channel is None or not channel.is_open:
            is_connected = channel is not None and channel.connection.is_open
            connection = channel.connection if channel and is_connected else self._connect(vhost)
            channel = self._channels[key] = connection.channel()
        return channel

    def declare(self, vhost: str, queue: str) -> Any:
        """The counts of a queue; `None` if it does not exist."""
        try:
            return self.channel(vhost).queue_declare(queue, passive=True).method
        except pika.exceptions.ChannelClosedByBroker as error:
            # A queue whose node is down has the same code.
            if error.reply_code == 404 and "no queue" in error.reply_text:
                return None
            raise

    def disconnect(self) -> None:
        """Closes this thread's connections, which would miss their heartbeats while it does other work."""
        for key in list(self._channels):
            if key[0] is threading.current_thread():
                connection = self._channels.pop(key).connection
                if connection.is_open:
                    connection.close()

    def _connect(self, vhost: str) -> Any:
        parameters = pika.URLParameters(self._url)
        parameters.virtual_host = vhost
        parameters.client_properties = {"connection_name": "phalanx-migrate"}
        if self._is_tls and "ssl_options=" not in self._url:
            parameters.ssl_options = pika.SSLOptions(self._tls, parameters.host)
        if self._is_external:
            parameters.credentials = pika.credentials.ExternalCredentials()
        try:
            return pika.BlockingConnection(parameters)
        except (pika.exceptions.AMQPError, ssl.SSLError) as error:
            text = f"cannot open virtual host {vhost} at {parameters.host}:{parameters.port}"
            if hint := _tls_hint(error):
                raise MigrationError(f"{text}: {error} ({hint})") from None
            raise ConnectionError(f"{text}: {explain(error)}") from None


def _tls_context(ca: str | None, certificate: str | None) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=ca)
    except OSError as error:
        raise MigrationError(f"--from-ca {ca}: cannot load a PEM certificate: {error}") from None
    try:
        if certificate:
            context.load_cert_chain(certificate)
    except OSError as error:
        problem = f"cannot load a PEM certificate and its key: {error}"
        raise MigrationError(f"--from-certificate {certificate}: {problem}") from None
    return context


def _tls_hint(error: object) -> str:
    """What to do about a failed TLS handshake; empty for other errors."""
    if isinstance(error, ssl.SSLCertVerificationError):
        if error.verify_code in NAME_MISMATCH_CODES:
            return "use a host name that RabbitMQ's certificate lists"
        if error.verify_code in VALIDITY_CODES:
            return "check the dates of RabbitMQ's certificate, and this machine's clock"
        return "pass the certificate of the CA that signed RabbitMQ's certificate with --from-ca"
    if isinstance(error, ssl.SSLError) and error.reason == "WRONG_VERSION_NUMBER":
        return "this port does not use TLS: check --from and --management"
    if isinstance(error, ssl.SSLError) and "ALERT" in str(error.reason):
        return "RabbitMQ has rejected the TLS handshake: it may require a valid --from-certificate"
    return ""
