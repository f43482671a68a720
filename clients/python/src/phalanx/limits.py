"""The limits and defaults of the client."""

#: The addresses that are used when none are given: the three nodes of ``phalanx dev``.
DEFAULT_ADDRESSES = ("127.0.0.1:7420", "127.0.0.1:7421", "127.0.0.1:7422")

#: Timeout for setting up one connection, in seconds.
CONNECT_TIMEOUT_S = 2.0
#: Concurrent calls on one connection, open consumers and producers included. Further calls use another
#: connection. Nodes accept 256 by default (``limits.streams``) and queue further ones without an error.
CALLS_PER_CONNECTION = 200
#: Maximum number of connections to one node. When all of them are full, the next call is rejected.
CONNECTIONS_PER_NODE_MAX = 32
#: How long an additional connection must be idle before it is closed, in seconds.
CONNECTION_IDLE_S = 10.0
#: Timeout for ``connect``, in seconds.
CONNECT_DEADLINE_S = 10.0
#: Interval between pings, on idle connections too, so that a dead peer is noticed. Seconds.
KEEPALIVE_INTERVAL_S = 2.0
#: How long to wait for the response to a ping before closing the connection, in seconds.
KEEPALIVE_TIMEOUT_S = 2.0
#: Timeout for one call, retries included, in seconds.
REQUEST_DEADLINE_S = 30.0
#: Time from ``enqueue`` to the confirmation, in seconds. After it the outcome is reported as unknown.
SEND_DEADLINE_S = 30.0
#: Timeout for the response to a settle, in seconds. After it the outcome is reported as unknown.
SETTLE_DEADLINE_S = 30.0
#: How long to wait for a node's response before failing over to another node, in seconds.
STALL_TIMEOUT_S = 3.0
#: After a stall, the timeout of streams doubles, up to this multiple of the configured one.
STALL_FACTOR_MAX = 4
#: How long after a stall new streams get the longer timeout, in seconds.
STALL_REMEMBERED_S = 60.0
#: How long to wait for a leader's response before asking other nodes who the leader is, in seconds. Also the
#: interval between these probes.
DOUBT_AFTER_S = 0.3
#: Timeout for the first attach of a consumer and for the first stream of a producer, in seconds.
OPEN_DEADLINE_S = 30.0
#: Timeout for closing a consumer cleanly, in seconds.
CLOSE_DEADLINE_S = 5.0

#: The initial retry back-off, in seconds. It doubles up to BACKOFF_MAX_S.
BACKOFF_MIN_S = 0.02
#: The maximum retry back-off, seconds, unless the server asks for a longer delay.
BACKOFF_MAX_S = 0.5
#: The maximum retry delay that a server can ask for, in seconds.
RETRY_AFTER_MAX_S = 5.0
#: The retry delay if the server specifies none, in seconds.
RETRY_AFTER_DEFAULT_S = 0.1
#: How long an address is avoided after it could not be reached, in seconds. Doubles up to PENALTY_MAX_S.
PENALTY_MIN_S = 0.25
#: Longest time for which an address is avoided, in seconds.
PENALTY_MAX_S = 15.0
#: gRPC's initial reconnect back-off, in seconds. It doubles up to RECONNECT_MAX_S.
RECONNECT_MIN_S = 0.1
#: gRPC's maximum reconnect back-off, in seconds.
RECONNECT_MAX_S = 1.0
#: How long a leader is cached, in seconds. The expiry lets the client notice a leader change even when nodes
#: forward its calls.
TOPOLOGY_AGE_MAX_S = 30.0
#: Maximum number of queues whose leaders are cached.
TOPOLOGY_QUEUES_MAX = 4096
#: Maximum number of known addresses, including the configured ones.
ADDRESSES_MAX = 256

#: Messages in a producer's window: waiting and unconfirmed together.
PRODUCER_WINDOW_MESSAGES = 1024
#: Payload bytes in a producer's window: waiting and unconfirmed together.
PRODUCER_WINDOW_BYTES = 16 * 1024 * 1024
#: Maximum number of unconfirmed batches per producer. The server remembers the last 1,024 results, and a
#: retried batch must still find its own among them.
BATCHES_IN_FLIGHT_MAX = 512
#: Messages that may share a batch if they are waiting at the same moment.
COALESCE_MESSAGES = 64
#: Payload bytes that may share a batch.
COALESCE_BYTES = 64 * 1024
#: A larger message gets a batch of its own, because sharing would save nothing. Bytes.
COALESCE_MESSAGE_BYTES_MAX = 16 * 1024
#: A larger batch is sent only while no other batch is unconfirmed. So if the server rejects a frame for its
#: size, it is known which batch was too large. Bytes.
SOLO_BYTES = 1024 * 1024
#: A frame takes further batches until it has this size, in bytes.
FRAME_BYTES = 256 * 1024
#: Maximum number of messages in an explicit batch.
BATCH_MESSAGES_MAX = 1024
#: Maximum payload bytes in an explicit batch of several messages.
BATCH_BYTES_MAX = 20 * 1024 * 1024
#: Size of one message, bytes: the largest body that a queue may allow, plus headers and fields.
MESSAGE_BYTES_MAX = 18 * 1024 * 1024

#: Messages that a consumer may have in flight, including those that wait in the client.
CONSUMER_WINDOW_MESSAGES = 256
#: The server's limit for CONSUMER_WINDOW_MESSAGES.
CONSUMER_WINDOW_MESSAGES_MAX = 65_536
#: Payload bytes that a consumer may have in flight, including those that wait in the client.
CONSUMER_WINDOW_BYTES = 8 * 1024 * 1024
#: How long the client extends a lease automatically, in seconds.
MAX_PROCESSING_S = 3600.0
#: Maximum number of settles per frame.
SETTLES_PER_FRAME = 4096
#: Maximum number of pending settles before ``receive`` waits for their responses.
SETTLES_WAITING_MAX = 16 * 1024
#: Messages that one ``receive`` can return.
RECEIVE_MESSAGES_MAX = 1024
#: Longest wait of one call, in seconds. A longer ``receive`` makes several calls.
RECEIVE_WAIT_MAX_S = 20.0
#: Maximum number of keys whose newest messages one call asks for.
LATEST_KEYS_MAX = 1024

#: Largest response or frame that the client accepts, in bytes.
DECODE_BYTES_MAX = 64 * 1024 * 1024
#: Queues that are requested per page.
PAGE_SIZE = 1000
#: How long a reply queue outlives its requester, in seconds.
REPLY_QUEUE_EXPIRES_S = 60.0
#: Replies that a requester may have in flight.
REPLIES_WINDOW = 1024
#: Maximum number of pending requests per requester. Further requests are rejected.
REQUESTS_MAX = 65_536
#: Delay before a request is redelivered after its handler failed, in seconds.
NACK_DELAY_S = 1.0
#: Maximum number of headers of one reject.
REJECT_HEADERS_MAX = 16
#: Longest name of a header, in bytes.
HEADER_NAME_BYTES_MAX = 255
#: Maximum total size of a reject's cause, header names and header values, in bytes.
REJECT_DETAILS_BYTES_MAX = 4096
#: Rejects with details in one frame, so that they fit the smallest request that a node may allow.
REJECT_DETAILS_PER_FRAME = 8
#: The first feature level that supports the options of a purge.
PURGE_OPTIONS_LEVEL = 5
#: The first feature level that supports replacing messages, and selecting them by state or body substring.
TAKE_LEVEL = 6
#: The first feature level that supports holds, credit, header changes and all settle actions in transactions.
HOLDS_LEVEL = 9
#: This package knows the settings up to this feature level. Its updates leave later ones as they are.
SETTINGS_LEVEL = 10
#: Maximum number of groups to scan for the oldest ones, on older nodes that cannot sort them.
UNORDERED_GROUPS_MAX = 10_000
