"""The calls of `phalanx.v1`, and how they are sent to one node."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

import grpc
import grpc.aio
from google.protobuf.message import Message as ProtoMessage

from phalanx import limits
from phalanx._core.connections import Connections, NotConnected
from phalanx._core.replaced_clusters import ReplacedClusters
from phalanx.v1 import access_pb2 as access
from phalanx.v1 import admin_pb2 as admin
from phalanx.v1 import logs_pb2 as logs
from phalanx.v1 import messages_pb2 as pb
from phalanx.v1 import records_pb2 as records
from phalanx.v1 import stats_pb2 as stats

Request = TypeVar("Request", bound=ProtoMessage)
Response = TypeVar("Response", bound=ProtoMessage)

_LOOPBACK = re.compile(r"(https?://)?(localhost|127\.[0-9.]+|\[::1\])(:|/|$)")


@dataclass(frozen=True)
class Method(Generic[Request, Response]):
    """A call with the types of its request and response."""

    path: str
    request: type[Request]
    response: type[Response]


SEND = Method("/phalanx.v1.Messages/Send", pb.SendRequest, pb.SendResponse)
SEND_STREAM = Method("/phalanx.v1.Messages/SendStream", pb.SendStreamRequest, pb.SendStreamResponse)
RECEIVE = Method("/phalanx.v1.Messages/Receive", pb.ReceiveRequest, pb.ReceiveResponse)
CONSUME = Method("/phalanx.v1.Messages/Consume", pb.ConsumeRequest, pb.ConsumeResponse)
TRANSACT = Method("/phalanx.v1.Messages/Transact", pb.TransactRequest, pb.TransactResponse)
SETTLE = Method("/phalanx.v1.Messages/Settle", pb.SettleRequest, pb.SettleResponse)
CANCEL_SCHEDULED = Method(
    "/phalanx.v1.Messages/CancelScheduled",
    pb.CancelScheduledRequest,
    pb.CancelScheduledResponse,
)
HOLD_GROUP = Method("/phalanx.v1.Holds/HoldGroup", pb.HoldGroupRequest, pb.HoldGroupResponse)
RENEW_HOLD = Method("/phalanx.v1.Holds/RenewHold", pb.HoldRequest, pb.GroupHold)
GET_HOLD = Method("/phalanx.v1.Holds/GetHold", pb.HoldRequest, pb.GroupHold)
RELEASE_HOLD = Method("/phalanx.v1.Holds/ReleaseHold", pb.HoldRequest, pb.ReleaseHoldResponse)
GET_GROUP_STATE = Method("/phalanx.v1.Holds/GetGroupState", pb.GetGroupStateRequest, pb.GroupState)
LIST_GROUP_KEYS = Method("/phalanx.v1.Holds/ListGroupKeys", pb.ListGroupKeysRequest, pb.ListGroupKeysResponse)
LIST_QUEUE_STATS = Method("/phalanx.v1.Stats/ListQueueStats", stats.ListQueueStatsRequest, stats.ListQueueStatsResponse)
GET_QUEUE_STATS = Method("/phalanx.v1.Stats/GetQueueStats", stats.GetQueueStatsRequest, stats.QueueStats)
QUEUE_HISTORY = Method("/phalanx.v1.Stats/QueueHistory", stats.QueueHistoryRequest, stats.History)
GET_BOOKS = Method("/phalanx.v1.Stats/GetBooks", stats.GetBooksRequest, stats.Books)
LIST_BOOKS = Method("/phalanx.v1.Stats/ListBooks", stats.ListBooksRequest, stats.ListBooksResponse)
CLUSTER_HISTORY = Method("/phalanx.v1.Stats/ClusterHistory", stats.ClusterHistoryRequest, stats.History)
LIST_NAMESPACES = Method("/phalanx.v1.Stats/ListNamespaces", stats.ListNamespacesRequest, stats.ListNamespacesResponse)
CREATE_QUEUE = Method("/phalanx.v1.Queues/CreateQueue", admin.CreateQueueRequest, admin.Queue)
UPDATE_QUEUE = Method("/phalanx.v1.Queues/UpdateQueue", admin.UpdateQueueRequest, admin.Queue)
DELETE_QUEUE = Method("/phalanx.v1.Queues/DeleteQueue", admin.DeleteQueueRequest, admin.DeleteQueueResponse)
PURGE_QUEUE = Method("/phalanx.v1.Queues/PurgeQueue", admin.PurgeQueueRequest, admin.PurgeQueueResponse)
DELETE_MESSAGES = Method("/phalanx.v1.Queues/DeleteMessages", admin.DeleteMessagesRequest, admin.DeleteMessagesResponse)
REDRIVE = Method("/phalanx.v1.Queues/Redrive", admin.RedriveRequest, admin.RedriveResponse)
SIFT = Method("/phalanx.v1.Queues/Sift", admin.SiftRequest, admin.SiftResponse)
PEEK = Method("/phalanx.v1.Queues/Peek", admin.PeekRequest, admin.PeekResponse)
LIST_GROUPS = Method("/phalanx.v1.Queues/ListGroups", admin.ListGroupsRequest, admin.ListGroupsResponse)
PUT_SCHEDULE = Method("/phalanx.v1.Queues/PutSchedule", admin.PutScheduleRequest, admin.PutScheduleResponse)
PAUSE_SCHEDULE = Method("/phalanx.v1.Queues/PauseSchedule", admin.PauseScheduleRequest, admin.PauseScheduleResponse)
DELETE_SCHEDULE = Method("/phalanx.v1.Queues/DeleteSchedule", admin.DeleteScheduleRequest, admin.DeleteScheduleResponse)
PUT_POLICY = Method("/phalanx.v1.Queues/PutPolicy", admin.PutPolicyRequest, admin.PutPolicyResponse)
DELETE_POLICY = Method("/phalanx.v1.Queues/DeletePolicy", admin.DeletePolicyRequest, admin.DeletePolicyResponse)
LIST_POLICIES = Method("/phalanx.v1.Queues/ListPolicies", admin.ListPoliciesRequest, admin.ListPoliciesResponse)
LIST_SCHEDULES = Method("/phalanx.v1.Queues/ListSchedules", admin.ListSchedulesRequest, admin.ListSchedulesResponse)
LOOKUP = Method("/phalanx.v1.Queues/Lookup", admin.LookupRequest, admin.LookupResponse)
GET_QUEUE = Method("/phalanx.v1.Queues/GetQueue", admin.GetQueueRequest, admin.QueueInfo)
LIST_QUEUES = Method("/phalanx.v1.Queues/ListQueues", admin.ListQueuesRequest, admin.ListQueuesResponse)
CREATE_TOPIC = Method("/phalanx.v1.Topics/CreateTopic", admin.CreateTopicRequest, admin.Topic)
UPDATE_TOPIC = Method("/phalanx.v1.Topics/UpdateTopic", admin.UpdateTopicRequest, admin.Topic)
DELETE_TOPIC = Method("/phalanx.v1.Topics/DeleteTopic", admin.DeleteTopicRequest, admin.DeleteTopicResponse)
GET_TOPIC = Method("/phalanx.v1.Topics/GetTopic", admin.GetTopicRequest, admin.TopicInfo)
LIST_TOPICS = Method("/phalanx.v1.Topics/ListTopics", admin.ListTopicsRequest, admin.ListTopicsResponse)
CREATE_SUBSCRIPTION = Method(
    "/phalanx.v1.Topics/CreateSubscription", admin.CreateSubscriptionRequest, admin.Subscription
)
UPDATE_SUBSCRIPTION = Method(
    "/phalanx.v1.Topics/UpdateSubscription", admin.UpdateSubscriptionRequest, admin.Subscription
)
DELETE_SUBSCRIPTION = Method(
    "/phalanx.v1.Topics/DeleteSubscription", admin.DeleteSubscriptionRequest, admin.DeleteSubscriptionResponse
)
LIST_SUBSCRIPTIONS = Method(
    "/phalanx.v1.Topics/ListSubscriptions", admin.ListSubscriptionsRequest, admin.ListSubscriptionsResponse
)
SEEK_SUBSCRIPTION = Method(
    "/phalanx.v1.Topics/SeekSubscription", admin.SeekSubscriptionRequest, admin.SeekSubscriptionResponse
)
GET_SUBSCRIPTION = Method(
    "/phalanx.v1.Topics/GetSubscription",
    admin.GetSubscriptionRequest,
    admin.Subscription,
)
MARK_SUBSCRIPTION = Method(
    "/phalanx.v1.Topics/MarkSubscription", admin.MarkSubscriptionRequest, admin.MarkSubscriptionResponse
)
READ_LOG = Method("/phalanx.v1.Topics/ReadLog", admin.ReadLogRequest, admin.ReadLogResponse)
CREATE_BINDING = Method("/phalanx.v1.Bindings/CreateBinding", admin.CreateBindingRequest, admin.Binding)
UPDATE_BINDING = Method("/phalanx.v1.Bindings/UpdateBinding", admin.UpdateBindingRequest, admin.Binding)
DELETE_BINDING = Method("/phalanx.v1.Bindings/DeleteBinding", admin.DeleteBindingRequest, admin.DeleteBindingResponse)
GET_BINDING = Method("/phalanx.v1.Bindings/GetBinding", admin.GetBindingRequest, admin.BindingInfo)
LIST_BINDINGS = Method("/phalanx.v1.Bindings/ListBindings", admin.ListBindingsRequest, admin.ListBindingsResponse)
GET_RECORD = Method("/phalanx.v1.Records/GetRecord", records.GetRecordRequest, records.GetRecordResponse)
PUT_RECORD = Method("/phalanx.v1.Records/PutRecord", records.PutRecordRequest, records.PutRecordResponse)
DELETE_RECORD = Method("/phalanx.v1.Records/DeleteRecord", records.DeleteRecordRequest, records.DeleteRecordResponse)
LIST_RECORDS = Method("/phalanx.v1.Records/ListRecords", records.ListRecordsRequest, records.ListRecordsResponse)
WATCH_RECORDS = Method("/phalanx.v1.Records/WatchRecords", records.WatchRecordsRequest, records.WatchRecordsResponse)
APPEND = Method("/phalanx.v1.Logs/Append", logs.AppendRequest, logs.AppendResponse)
FETCH = Method("/phalanx.v1.Logs/Fetch", logs.FetchRequest, logs.FetchResponse)
WAIT_FOR_RECORDS = Method("/phalanx.v1.Logs/WaitForRecords", logs.WaitForRecordsRequest, logs.LogBounds)
FIND_OFFSET = Method("/phalanx.v1.Logs/FindOffset", logs.FindOffsetRequest, logs.FindOffsetResponse)
READ_LATEST = Method("/phalanx.v1.Logs/ReadLatest", logs.ReadLatestRequest, logs.ReadLatestResponse)
TRIM_TOPIC = Method("/phalanx.v1.Logs/TrimTopic", logs.TrimTopicRequest, logs.LogBounds)
STATUS = Method("/phalanx.v1.Cluster/Status", admin.StatusRequest, admin.StatusResponse)
GET_STANDBYS = Method("/phalanx.v1.Standby/GetStandbys", admin.GetStandbysRequest, admin.GetStandbysResponse)
PROMOTE = Method("/phalanx.v1.Standby/Promote", admin.PromoteRequest, admin.PromoteResponse)
MOVE_QUEUE = Method("/phalanx.v1.Cluster/MoveQueue", admin.MoveQueueRequest, admin.MoveQueueResponse)
BALANCE_QUEUES = Method("/phalanx.v1.Cluster/BalanceQueues", admin.BalanceQueuesRequest, admin.BalanceQueuesResponse)
ADD_SHARDS = Method("/phalanx.v1.Cluster/AddShards", admin.AddShardsRequest, admin.AddShardsResponse)
TOPOLOGY = Method("/phalanx.v1.Cluster/Topology", admin.TopologyRequest, admin.TopologyResponse)
CREATE_ACCESS_KEY = Method(
    "/phalanx.v1.AccessControl/CreateAccessKey", access.CreateAccessKeyRequest, access.CreateAccessKeyResponse
)
REVOKE_ACCESS_KEYS = Method(
    "/phalanx.v1.AccessControl/RevokeAccessKeys", access.RevokeAccessKeysRequest, access.RevokeAccessKeysResponse
)
CHECK = Method("/phalanx.v1.AccessControl/Check", access.CheckRequest, access.CheckResponse)
READ_AUDIT = Method("/phalanx.v1.AccessControl/ReadAudit", access.ReadAuditRequest, access.ReadAuditResponse)


#: Headers of a call.
Metadata = tuple[tuple[str, str], ...]
#: Returns the authentication metadata. Called before every call.
Login = Callable[[], Metadata]


@dataclass(frozen=True)
class Settings:
    """Time limits (seconds) and options that all handles of a client share."""

    connect_timeout: float = limits.CONNECT_TIMEOUT_S
    keepalive_interval: float = limits.KEEPALIVE_INTERVAL_S
    keepalive_timeout: float = limits.KEEPALIVE_TIMEOUT_S
    request_deadline: float = limits.REQUEST_DEADLINE_S
    stall_timeout: float = limits.STALL_TIMEOUT_S
    go_to_leader: bool = True
    #: Concurrent calls on one connection. Further calls use another one.
    calls_per_connection: int = limits.CALLS_PER_CONNECTION
    #: The TLS credentials, or `None` for plaintext.
    credentials: grpc.ChannelCredentials | None = None
    #: Whether messages are sent with a checksum.
    checksums: bool = False

    def sealed_for(self, namespace: str, queue: str) -> str:
        """What the checksum of a message for this queue covers in addition to its body. Empty means no
        checksum.
        """
        return f"{namespace}/{queue}" if self.checksums else ""


def login(
    user: tuple[str, str] | None, token: Callable[[], str] | None, encrypted: bool, addresses: list[str]
) -> Login | None:
    """The `Authorization` header of a user with a password (RFC 7617) or a token (RFC 6750).

    :raises ValueError: it would be sent unencrypted to another machine.
    """
    if user is None and token is None:
        return None
    unencrypted = [address for address in addresses if not _LOOPBACK.match(address)]
    if unencrypted and not encrypted:
        raise ValueError(f"a password or token would go to {unencrypted[0]} in the clear: give credentials for TLS")
    if token is not None:
        source = token
        return lambda: (("authorization", f"Bearer {source().strip()}"),)
    assert user is not None
    name, password = user
    if ":" in name:
        raise ValueError(f"user name {name!r} must not contain a colon")
    encoded = base64.b64encode(f"{name}:{password}".encode()).decode()
    basic = (("authorization", f"Basic {encoded}"),)
    return lambda: basic


def _options(settings: Settings) -> list[tuple[str, int]]:
    milliseconds = {
        "grpc.keepalive_time_ms": settings.keepalive_interval,
        "grpc.keepalive_timeout_ms": settings.keepalive_timeout,
        "grpc.min_reconnect_backoff_ms": settings.connect_timeout,
        "grpc.initial_reconnect_backoff_ms": limits.RECONNECT_MIN_S,
        "grpc.max_reconnect_backoff_ms": limits.RECONNECT_MAX_S,
        # A pod comes back under another address, and gRPC would keep the old one for 30 s.
        "grpc.dns_min_time_between_resolutions_ms": limits.RECONNECT_MAX_S,
    }
    return [(name, max(1, round(seconds * 1000))) for name, seconds in milliseconds.items()] + [
        ("grpc.keepalive_permit_without_calls", 1),
        ("grpc.http2.max_pings_without_data", 0),
        ("grpc.max_receive_message_length", limits.DECODE_BYTES_MAX),
        ("grpc.max_send_message_length", -1),
        # Otherwise clients in one process share connections, and closing one client breaks the others.
        ("grpc.use_local_subchannel_pool", 1),
        # The client handles retries and routing itself.
        ("grpc.enable_retries", 0),
        ("grpc.enable_http_proxy", 0),
    ]


class Target:
    """A node that calls can be sent to."""

    def __init__(self, address: str, settings: Settings, replaced: ReplacedClusters) -> None:
        self.address = address
        self._settings = settings
        self._replaced = replaced
        #: Whether a password or a token may be sent there. Nodes advertise the addresses of others, and
        #: credentials must not be sent to these unencrypted.
        self.takes_credentials = settings.credentials is not None or _LOOPBACK.match(address) is not None
        self.connections = Connections(self._open_channel, settings.calls_per_connection)

    def _metadata(self, login: Login | None) -> Metadata:
        credentials = login() if login is not None and self.takes_credentials else ()
        return credentials + self._replaced.headers

    def _open_channel(self) -> grpc.aio.Channel:
        options = _options(self._settings)
        credentials = self._settings.credentials
        if credentials is None:
            return grpc.aio.insecure_channel(self.address, options=options)
        return grpc.aio.secure_channel(self.address, credentials, options=options)

    async def connects_within(self, timeout: float) -> bool:
        """Whether it is connected by then. If not, the attempt goes on in the background."""
        try:
            await self.connections.first().ready(timeout)
        except NotConnected:
            return False
        return True

    async def unary(
        self, method: Method[Request, Response], request: Request, timeout: float, login: Login | None
    ) -> Response:
        """Makes a unary call. Raises `AioRpcError`, `NotConnected` or `TooManyCalls`."""
        connection = self.connections.acquire()
        try:
            # Not in a task of its own, as by `wait_for`: after a cancellation nobody would take its error.
            await connection.ready(min(self._settings.connect_timeout, timeout))
            call: Any = connection.channel.unary_unary(
                method.path,
                request_serializer=method.request.SerializeToString,
                response_deserializer=method.response.FromString,
            )
            pending = call(request, timeout=timeout, metadata=self._metadata(login))
            response: Response = await pending
            self._replaced.learn_from(await pending.initial_metadata())
            return response
        finally:
            self.connections.release(connection)

    async def stream(
        self, method: Method[Request, Response], login: Login | None
    ) -> grpc.aio.StreamStreamCall[Request, Response]:
        """Starts a bidirectional stream. Raises `NotConnected` or `TooManyCalls`; then nothing was sent."""
        connection = self.connections.acquire()
        try:
            await connection.ready(self._settings.connect_timeout)
            call: Any = connection.channel.stream_stream(
                method.path,
                request_serializer=method.request.SerializeToString,
                response_deserializer=method.response.FromString,
            )
            stream: grpc.aio.StreamStreamCall[Request, Response] = call(metadata=self._metadata(login))
        except BaseException:
            self.connections.release(connection)
            raise
        stream.add_done_callback(lambda _: self.connections.release(connection))
        return stream

    async def close(self) -> None:
        """Closes the connections and ends the calls on them."""
        await self.connections.close()
