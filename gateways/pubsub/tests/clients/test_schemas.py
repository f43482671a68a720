"""Lets fastavro and protobuf for Python judge the checks of messages.

The gateway must accept all that they write, and of damaged messages nothing that they cannot read.
"""

import collections
import contextlib
import io
import itertools
import json
import random

import fastavro
import pytest
from fastavro.utils import generate_one
from google.api_core import exceptions
from google.protobuf import descriptor_pb2, json_format, message_factory
from grpc_tools import protoc
from phalanx_harness import Cluster
from sdk import PROJECT, connect, subscription_path, topic_path

#: Random messages for each schema.
ROUNDS = 40
LINE = {"type": "record", "name": "Line", "fields": [{"name": "count", "type": "int"}]}
AVRO_TYPES = [
    *["null", "boolean", "int", "long", "float", "double", "bytes", "string"],
    {"type": "fixed", "name": "other.Hash", "size": 3},
    {"type": "enum", "name": "State", "symbols": ["OPEN", "PAID"]},
    {"type": "array", "items": LINE},
    {"type": "map", "values": "boolean"},
    ["null", "string", "Line", {"type": "array", "items": "long"}],
]
SCALARS = "double float int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64 bool"
SCALARS += " string bytes State Order"
PROTO_MEMBERS = """
  enum State { OPEN = 0; PAID = 1; }
  map<int32, Order> by_number = 50;
  map<bool, string> by_flag = 51 [json_name = "flags"];
  oneof payment { string card = 52; int64 account = 53; }
"""
PROTO2_MEMBERS = "optional group Extra = 54 { required State state = 1; }"
#: Each is tried in each field.
JSON_VALUES = [None, True, 1, -1, 1.5, 2**31, 2**63, 1e39, "7", "NaN", "PAID", "é", [], [1, "2"], [None]]
JSON_VALUES += [{}, {"true": "a"}, {"3": {"card": "a"}}, {"card": "a", "account": 1}, {"state": 1}]


class Judge:
    """Compares the verdicts for one schema."""

    def __init__(self, clients, name, kind, definition):
        schema = {"type_": kind, "definition": definition}
        self.schemas = clients.schemas
        self.name = self.schemas.create_schema(parent=PROJECT, schema=schema, schema_id=name).name
        self.verdicts = collections.Counter()

    def refusal(self, encoding, message):
        request = {"parent": PROJECT, "name": self.name, "encoding": encoding, "message": message}
        try:
            self.schemas.validate_message(request)
        except exceptions.InvalidArgument as error:
            return error.message
        return None

    def must_accept(self, encoding, message):
        assert not (refusal := self.refusal(encoding, message)), f"{message}: {refusal}"
        self.verdicts["both accept"] += 1

    def compare(self, encoding, message, read):
        """The libraries overlook much that the specifications forbid."""
        is_readable = False
        with contextlib.suppress(Exception):
            is_readable = read(message)
        is_accepted = not self.refusal(encoding, message)
        assert is_readable or not is_accepted, f"{self.name} accepts {message}"
        self.verdicts[["both refuse", "only we refuse", "both accept"][is_readable + is_accepted]] += 1

    def check_both_verdicts_occurred(self):
        assert self.verdicts["both accept"] and self.verdicts["both refuse"]


@pytest.fixture(scope="module")
def nodes(phalanx):
    with Cluster(phalanx, shards=1, gateway="pubsub") as cluster:
        yield cluster


@pytest.fixture
def clients(nodes):
    return connect(nodes.gateway_addresses[1])


@pytest.fixture(autouse=True)
def seeded():
    """Each run has the same messages. fastavro draws them from the global generator."""
    state = random.getstate()
    random.seed(1)
    yield
    random.setstate(state)


def damaged(message):
    start = random.randrange(len(message) + 1)
    return message[:start] + random.randbytes(random.randrange(2)) + message[start + random.randrange(2) :]


def test_avro_messages_are_judged_as_by_fastavro(clients):
    fields = [{"name": f"f{number}", "type": kind} for number, kind in enumerate(AVRO_TYPES)]
    schema = {"type": "record", "name": "Order", "namespace": "shop", "fields": fields}
    judge = Judge(clients, "avro", "AVRO", json.dumps(schema))

    def read_binary(message):
        source = io.BytesIO(message)
        return bool(fastavro.schemaless_reader(source, schema)) and not source.read()

    def read_json(message):
        return bool(list(fastavro.json_reader(io.StringIO(json.dumps(json.loads(message))), schema)))

    for _ in range(ROUNDS):
        record = generate_one(schema)
        fastavro.schemaless_writer(binary := io.BytesIO(), schema, record)
        fastavro.json_writer(text := io.StringIO(), schema, [record])
        judge.must_accept("BINARY", binary.getvalue())
        judge.must_accept("JSON", text.getvalue().encode())
        judge.compare("BINARY", damaged(binary.getvalue()), read_binary)
        judge.compare("JSON", damaged(text.getvalue().encode()), read_json)
    judge.check_both_verdicts_occurred()


def compiled(directory, definition):
    (directory / "order.proto").write_text(definition)
    assert protoc.main(["protoc", f"-I{directory}", f"-o{directory}/order.bin", "order.proto"]) == 0
    files = descriptor_pb2.FileDescriptorSet.FromString((directory / "order.bin").read_bytes()).file
    return message_factory.GetMessages(files)["shop.Order"]


# protobuf announces that it will refuse some of these values too.
@pytest.mark.filterwarnings("ignore::FutureWarning")
@pytest.mark.parametrize("syntax", ["proto3", "proto2"])
def test_protobuf_messages_are_judged_as_by_googles_library(clients, tmp_path, syntax):
    members = PROTO_MEMBERS + (PROTO2_MEMBERS if syntax == "proto2" else "")
    labelled = enumerate(itertools.product(["optional", "repeated"], SCALARS.split()), 1)
    members += "".join(f"{label} {kind} {label}_{kind} = {number};" for number, (label, kind) in labelled)
    definition = f'syntax = "{syntax}"; package shop; option java_package = "x"; message Order {{{members}}}'
    judge = Judge(clients, syntax, "PROTOCOL_BUFFER", definition)
    order = compiled(tmp_path, definition)

    def read_json(message):
        return json_format.Parse(message, order()).IsInitialized()

    parts = []
    for field, value in itertools.product(order.DESCRIPTOR.fields, JSON_VALUES):
        if field.name.startswith("repeated") and not isinstance(value, list):
            continue
        text = json.dumps({field.name: value}).encode()
        judge.compare("JSON", text, read_json)
        with contextlib.suppress(Exception):
            parts.append(json_format.Parse(text, order()).SerializeToString())
    for _ in range(ROUNDS):
        message = order.FromString(b"".join(random.sample(parts, 20)))
        binary = message.SerializeToString()
        judge.must_accept("BINARY", binary)
        judge.must_accept("JSON", json_format.MessageToJson(message).encode())
        judge.compare("BINARY", damaged(binary), lambda data: order.FromString(data).IsInitialized())
    judge.check_both_verdicts_occurred()


def test_a_revision_committed_at_one_node_holds_at_the_next(nodes):
    one = connect(nodes.gateway_addresses[1])
    other = connect(nodes.gateway_addresses[2], "rest")

    def revision(*names):
        fields = [{"name": name, "type": "int", "default": 0} for name in names]
        return {"type_": "AVRO", "definition": json.dumps(LINE | {"fields": fields})}

    first = one.schemas.create_schema(parent=PROJECT, schema=revision("a"), schema_id="line")
    settings = {"schema": first.name, "encoding": "BINARY"}
    topic = other.publisher.create_topic({"name": topic_path("lines"), "schema_settings": settings})
    other.subscriber.create_subscription(name=subscription_path("lines"), topic=topic.name)
    other.publish("lines", b"\x02")
    second = one.schemas.commit_schema(name=first.name, schema=revision("a", "b"))
    other.publish("lines", b"\x02\x04")
    revisions = [each.message.attributes["googclient_schemarevisionid"] for each in one.pull("lines", 2)]
    assert revisions == [first.revision_id, second.revision_id]


def test_an_export_of_all_namespaces_has_a_project_whose_schema_a_topic_names(phalanx, tmp_path):
    file = tmp_path / "all.json"
    with Cluster(phalanx, shards=1, gateway="pubsub") as source:
        clients = connect(source.gateway_addresses[1])
        text = {"type_": "AVRO", "definition": '"string"'}
        schema = clients.schemas.create_schema(parent="projects/types", schema_id="text", schema=text)
        settings = {"schema": schema.name, "encoding": "JSON"}
        topic = clients.publisher.create_topic({"name": topic_path("typed"), "schema_settings": settings})
        file.write_text(json.dumps(source.ask("export", "--all-namespaces")))
    with Cluster(phalanx, shards=1, gateway="pubsub") as target:
        target.ask("apply", "--file", file)
        copy = connect(target.gateway_addresses[1]).publisher.get_topic(topic=topic.name)
        assert copy.schema_settings.schema == schema.name
