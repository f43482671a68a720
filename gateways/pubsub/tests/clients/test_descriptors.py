"""Compares the gateway's proto files with the descriptors of google-cloud-pubsub, call by call."""

import re
import subprocess
import sys
import tempfile
from unittest import mock

import grpc
import pytest
from google import pubsub_v1
from google.protobuf import descriptor_pb2, descriptor_pool
from phalanx_harness import ROOT

CLIENTS = [pubsub_v1.PublisherClient, pubsub_v1.SubscriberClient, pubsub_v1.SchemaServiceClient]
#: They belong to other services of Google, and the gateway reads none of their fields.
OPAQUE = re.compile("Ingestion|MessageTransform|BigQuery|Bigtable|CloudStorage|AnalyticsHub")
#: The gateway refuses these as unknown.
MISSING_FIELDS = {"google.pubsub.v1.Schema.compiled_proto_schema"}


@pytest.fixture(scope="module")
def our_calls():
    """By its path: whether a call streams, its request and its response."""
    folder = ROOT / "gateways/pubsub/proto"
    with tempfile.NamedTemporaryFile() as output:
        options = [f"-I{folder}", "--include_imports", f"-o{output.name}", *folder.glob("*.proto")]
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", *options], check=True)
        files = descriptor_pb2.FileDescriptorSet.FromString(output.read()).file
    pool = descriptor_pool.DescriptorPool()
    return {
        f"/{service.full_name}/{call.name}": (call.server_streaming, call.input_type, call.output_type)
        for file in files
        for service in pool.AddSerializedFile(file.SerializeToString()).services_by_name.values()
        for call in service.methods
    }


@pytest.fixture(scope="module")
def their_responses():
    """The package has no descriptors of services, but its clients tell their channel of each call."""
    channel = mock.create_autospec(grpc.Channel, instance=True)
    with mock.patch("grpc.intercept_channel", return_value=channel):
        for client in CLIENTS:
            client.get_transport_class("grpc")(channel=channel)
    return {
        path: (kind == "stream_stream", codecs["response_deserializer"](b""))
        for kind, (path,), codecs in channel.method_calls
    }


def shape(field):
    # Python appends an underscore to names such as `type`.
    return {
        "name": field.name.rstrip("_"),
        "type": field.type,
        "is_repeated": field.is_repeated,
        "oneof": field.containing_oneof and field.containing_oneof.name,
        "values": field.enum_type and {value.number: value.name for value in field.enum_type.values},
    }


def differences(ours, theirs):
    if ours.name != theirs.name:
        yield f"{ours.name} stands for {theirs.name}"
    if OPAQUE.match(ours.name):
        return
    for number in {*ours.fields_by_number, *theirs.fields_by_number}:
        fields = [message.fields_by_number.get(number) for message in (ours, theirs)]
        if not fields[0] and fields[1].full_name in MISSING_FIELDS:
            continue
        shapes = [field and shape(field) for field in fields]
        if shapes[0] != shapes[1]:
            yield f"field {number} of {ours.name}: {shapes[0]} instead of {shapes[1]}"
        elif fields[0].message_type:
            yield from differences(*(field.message_type for field in fields))


def test_the_calls_are_those_of_googles_client(our_calls, their_responses):
    ours = {path: (streams, response.name) for path, (streams, _, response) in our_calls.items()}
    theirs = {path: (streams, type(reply).__name__) for path, (streams, reply) in their_responses.items()}
    assert ours == theirs


def test_the_messages_have_the_fields_of_googles_client(our_calls):
    found = set()
    for _, request, response in our_calls.values():
        for message in (request, response):
            theirs = descriptor_pool.Default().FindMessageTypeByName(message.full_name)
            found.update(differences(message, theirs))
    assert not found, "\n".join(sorted(found))
