"""Microsoft's clients, with a static key and no other address than the one they are given."""

import os

from azure.core.pipeline.transport import RequestsTransport
from azure.servicebus import ServiceBusClient, TransportType
from azure.servicebus.management import ServiceBusAdministrationClient
from phalanx_harness import TIMEOUT_S, Login, TlsCluster

#: Without access rules, any key is good.
ANY_KEY = Login("RootManageSharedAccessKey", "SAS_KEY_VALUE")


def connection_string(address, key=ANY_KEY, tls=False):
    text = f"Endpoint=sb://{address};SharedAccessKeyName={key.name};SharedAccessKey={key.secret}"
    return text if tls else f"{text};UseDevelopmentEmulator=true"


def connect(address, key=ANY_KEY, authority=None, **options):
    """With the file of an `authority`, the client uses TLS."""
    if authority:
        # With TLS, the client ignores the port of its connection string.
        options |= {"custom_endpoint_address": f"sb://{address}", "connection_verify": str(authority)}
        options.setdefault("transport_type", TransportType.Amqp)
    text = connection_string(address, key, tls=bool(authority))
    return ServiceBusClient.from_connection_string(text, **options)


def plain_administration(address):
    """For a node without TLS. The client knows only https, so its transport changes the scheme."""

    class PlainTransport(RequestsTransport):
        def send(self, request, **options):
            request.url = request.url.replace("https:", "http:", 1)
            return super().send(request, **options)

    text = connection_string(address)
    return ServiceBusAdministrationClient.from_connection_string(text, transport=PlainTransport())


def receive(receiver, count):
    """Receives until it has so many messages."""
    received = []
    while missing := count - len(received):
        batch = receiver.receive_messages(missing, max_wait_time=TIMEOUT_S)
        assert batch, f"{receiver.entity_path} had {len(received)} of {count} messages"
        received += batch
    return received


class Namespace(TlsCluster):
    """One node by default. `key` may do everything. It has TLS, which the administration client needs."""

    def __init__(self, binary, nodes=(1,), shards=1, **options):
        super().__init__(binary, nodes=nodes, shards=shards, gateway="servicebus", **options)

    def __enter__(self):
        super().__enter__()
        self.key = self.create_user("root")
        return self

    def address(self, node=1):
        return f"localhost:{self.gateway_ports[node]}"

    def client(self, key=None, node=1, **options):
        return connect(self.address(node), key or self.key, self.authority, **options)

    def administration(self, key=None, node=1, **options):
        text = connection_string(self.address(node), key or self.key, tls=True)
        return ServiceBusAdministrationClient.from_connection_string(
            text, connection_verify=str(self.authority), **options
        )


# At import, so that no test and none of its children can use the developer's own account.
for inherited in [name for name in os.environ if name.startswith(("AZURE_", "SERVICEBUS_"))]:
    del os.environ[inherited]
