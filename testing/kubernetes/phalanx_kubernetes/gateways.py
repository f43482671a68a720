"""Shows that the gateways which carry no traffic answer through the service, with TLS, and want a login."""

from __future__ import annotations

import base64
import http.client
import socket
import ssl

from phalanx_harness import ADMINISTRATOR, Login

from .installation import Installation

#: By the name of the service's port: a request, and its status with a password, where one is a login.
REQUESTS = {
    "amqp-management": ("GET /api/overview", 200),
    "pubsub": ("GET /v1/projects/default/topics", 200),
    "ibmmq": ("GET /ibmmq/rest/v3/messaging/qmgr/QM1/queue/grpc-0-backlog/messagelist", 200),
    "sqs": ("GET /?Action=ListQueues&Version=2012-11-05", None),
    "servicebus": ("GET /$Resources/queues?api-version=2021-05", None),
}
AMQP_1_0_SASL_HEADER = b"AMQP\x03\x01\x00\x00"


def connect(site: Installation, port: int) -> ssl.SSLSocket:
    plain = socket.create_connection((site.service()["clusterIP"], port), timeout=60)
    return ssl.create_default_context(cafile=site.ca).wrap_socket(plain, server_hostname=site.host)


def request(site: Installation, port: int, line: str, login: Login | None = None) -> tuple[int, str]:
    method, path = line.split()
    headers = {"Authorization": b"Basic " + base64.b64encode(":".join(login).encode())} if login else {}
    connection = http.client.HTTPConnection(site.host, port)
    with connect(site, port) as connection.sock:
        connection.request(method, path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read().decode()


def check_all(site: Installation) -> None:
    ports = {port["name"]: port["port"] for port in site.service()["ports"]}
    # Its administration clients know no other port.
    ports["servicebus"] = 443
    for name, (line, expected) in REQUESTS.items():
        status, body = request(site, ports[name], line)
        assert status in (401, 403), f"{name} answers {status} without a login: {body}"
        if expected:
            status, body = request(site, ports[name], line, ADMINISTRATOR)
            assert status == expected, f"{name} answers {status} to the administrator: {body}"
    with connect(site, ports["amqp"]) as stream:
        stream.sendall(AMQP_1_0_SASL_HEADER)
        assert stream.recv(len(AMQP_1_0_SASL_HEADER)) == AMQP_1_0_SASL_HEADER, "no AMQP 1.0"
