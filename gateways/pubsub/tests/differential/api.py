"""Calls of Pub/Sub on a bare channel. A client library would batch, extend and retry at its own times."""

import queue
import threading

import grpc
from google.pubsub_v1 import types
from google.rpc.error_details_pb2 import ErrorInfo
from grpc_status import rpc_status
from phalanx_harness import TIMEOUT_S

#: No lease ends unless a program shortens it.
ACK_DEADLINE_S = 600
MESSAGES_MAX = 1000
#: Google's client libraries set the first two. The others shorten the wait for a server that starts.
CHANNEL_OPTIONS = {
    "grpc.max_metadata_size": 4 << 20,
    "grpc.max_receive_message_length": -1,
    "grpc.initial_reconnect_backoff_ms": 200,
    "grpc.max_reconnect_backoff_ms": 200,
}
RESOURCES = {"CreateTopic": "Topic", "CreateSubscription": "Subscription"}


def connect(address):
    channel = grpc.insecure_channel(address, [*CHANNEL_OPTIONS.items(), ("grpc.enable_http_proxy", 0)])
    await_connection(channel)
    return channel


def await_connection(channel):
    grpc.channel_ready_future(channel).result(TIMEOUT_S)


def call(channel, method, **fields):
    """Returns the bytes of the response."""
    service = "Publisher" if method == "Publish" or method.endswith("Topic") else "Subscriber"
    request = getattr(types, RESOURCES.get(method, f"{method}Request")).pb()(**fields)
    stub = channel.unary_unary(f"/google.pubsub.v1.{service}/{method}")
    return stub(request.SerializeToString(), timeout=TIMEOUT_S)


def pull(channel, subscription, count):
    response = call(channel, "Pull", subscription=subscription, max_messages=count, return_immediately=True)
    return list(types.PullResponse.pb().FromString(response).received_messages)


def named_ack_ids(error):
    """The reason for each ack id that an error of exactly-once delivery names."""
    status = rpc_status.from_call(error)
    info = ErrorInfo()
    return dict(info.metadata) if status and any(detail.Unpack(info) for detail in status.details) else {}


class Stream:
    """A `StreamingPull` that collects what it gets.

    Google ends streams with `UNAVAILABLE` at any time, and Phalanx when their leader changes. Like every client
    library, it then opens another.
    """

    def __init__(self, channel, subscription, limit):
        first = types.StreamingPullRequest.pb()(
            subscription=subscription,
            stream_ack_deadline_seconds=ACK_DEADLINE_S,
            max_outstanding_messages=limit,
        )
        self._closed = threading.Event()
        self._responses = queue.SimpleQueue()
        stub = channel.stream_stream("/google.pubsub.v1.Subscriber/StreamingPull")
        self._open = lambda: stub(self._requests(first), wait_for_ready=True)
        self._lock = threading.Lock()
        self._call = self._open()
        threading.Thread(target=self._read, daemon=True).start()

    def take(self):
        received = []
        while not self._responses.empty():
            response = self._responses.get()
            if isinstance(response, grpc.RpcError):
                raise response
            received += types.StreamingPullResponse.pb().FromString(response).received_messages
        return received

    def close(self):
        with self._lock:
            self._call.cancel()
            self._closed.set()

    def _requests(self, first):
        yield first.SerializeToString()
        self._closed.wait()

    def _read(self):
        while True:
            try:
                for response in self._call:
                    self._responses.put(response)
                return
            except grpc.RpcError as error:
                with self._lock:
                    if error.code() != grpc.StatusCode.UNAVAILABLE or self._closed.is_set():
                        self._responses.put(error)
                        return
                    self._call = self._open()
