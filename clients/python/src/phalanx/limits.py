"""Every limit and default of the client, with its unit."""

#: The addresses that are used when none are given: the three nodes of ``phalanx dev``.
DEFAULT_ADDRESSES = ("127.0.0.1:7420", "127.0.0.1:7421", "127.0.0.1:7422")

#: Time limit for setting up one connection, seconds.
CONNECT_TIMEOUT_S = 2.0
#: Concurrent calls on one connection, open consumers and producers included. Further calls use another
#: connection. Nodes accept 256 by default (``limits.streams``) and let others wait without an error.
CALLS_PER_CONNECTION = 200
#: Connections to one node. When all of them are full, the next call is refused.
CONNECTIONS_PER_NODE_MAX = 32
#: How long a further connection must be idle before it is closed, seconds.
CONNECTION_IDLE_S = 10.0
#: Time limit for ``connect``, seconds.
CONNECT_DEADLINE_S = 10.0
#: Interval between pings, on idle connections too, so that a dead peer is noticed. Seconds.
KEEPALIVE_INTERVAL_S = 2.0
#: How long a ping may stay unanswered before the connection is closed, seconds.
KEEPALIVE_TIMEOUT_S = 2.0
#: Time limit for one call, retries included, seconds.
REQUEST_DEADLINE_S = 30.0
#: Time from ``enqueue`` to the confirmation, seconds. After it the outcome is reported as unknown.
SEND_DEADLINE_S = 30.0
#: Time from a settle to its reply, seconds. After it the outcome is reported as unknown.
SETTLE_DEADLINE_S = 30.0
#: How long a node may owe a reply before the client goes to another node, seconds.
STALL_TIMEOUT_S = 3.0
#: How long a leader may owe a reply before other nodes are asked who leads, seconds. Also the interval
#: between these questions.
DOUBT_AFTER_S = 0.3
#: Time limit for the first attach of a consumer and for the first stream of a producer, seconds.
OPEN_DEADLINE_S = 30.0
#: Time limit for closing a consumer cleanly, seconds.
CLOSE_DEADLINE_S = 5.0

#: First pause between attempts, seconds. It doubles up to BACKOFF_MAX_S.
BACKOFF_MIN_S = 0.02
#: Longest pause between attempts, seconds, unless the server asks for a longer one.
BACKOFF_MAX_S = 0.5
#: Longest pause that a server can ask for, seconds.
RETRY_AFTER_MAX_S = 5.0
#: Pause before a retry if the server names none, seconds.
RETRY_AFTER_DEFAULT_S = 0.1
#: How long an address is avoided after it could not be reached, seconds. Doubles up to PENALTY_MAX_S.
PENALTY_MIN_S = 0.25
#: Longest time for which an address is avoided, seconds.
PENALTY_MAX_S = 15.0
#: First pause of gRPC before it connects to a lost node again, seconds. Doubles up to RECONNECT_MAX_S.
RECONNECT_MIN_S = 0.1
#: Longest pause of gRPC between two connection attempts, seconds.
RECONNECT_MAX_S = 1.0
#: How long a known leader is used before the client asks for it again, seconds. So a change is noticed even
#: if nodes forward.
TOPOLOGY_AGE_MAX_S = 30.0
#: Queues whose leaders the client remembers.
TOPOLOGY_QUEUES_MAX = 4096
#: Addresses that the client remembers, configured ones included.
ADDRESSES_MAX = 256

#: Messages in a producer's window: waiting and unconfirmed together.
PRODUCER_WINDOW_MESSAGES = 1024
#: Payload bytes in a producer's window: waiting and unconfirmed together.
PRODUCER_WINDOW_BYTES = 16 * 1024 * 1024
#: Unconfirmed batches of one producer. The server remembers the last 1,024 results, and a repeated batch must
#: still find its own among them.
BATCHES_IN_FLIGHT_MAX = 512
#: Messages that may share a batch if they are waiting at the same moment.
COALESCE_MESSAGES = 64
#: Payload bytes that may share a batch.
COALESCE_BYTES = 64 * 1024
#: A larger message gets a batch of its own, because sharing would save nothing. Bytes.
COALESCE_MESSAGE_BYTES_MAX = 16 * 1024
#: A larger batch is sent only while no other batch is unconfirmed. So if the server refuses a frame for its
#: size, it is known which batch was too large. Bytes.
SOLO_BYTES = 1024 * 1024
#: A frame takes further batches until it has this size, bytes.
FRAME_BYTES = 256 * 1024
#: Messages in one explicit batch.
BATCH_MESSAGES_MAX = 1024
#: Payload bytes in one explicit batch of several messages.
BATCH_BYTES_MAX = 20 * 1024 * 1024
#: Size of one message, bytes: the largest body that a queue may allow, plus headers and fields.
MESSAGE_BYTES_MAX = 18 * 1024 * 1024

#: Messages that a consumer may have in flight, including those that wait in the client.
CONSUMER_WINDOW_MESSAGES = 256
#: The server's limit for CONSUMER_WINDOW_MESSAGES.
CONSUMER_WINDOW_MESSAGES_MAX = 65_536
#: Payload bytes that a consumer may have in flight, including those that wait in the client.
CONSUMER_WINDOW_BYTES = 8 * 1024 * 1024
#: How long the client extends a lease automatically, seconds.
MAX_PROCESSING_S = 3600.0
#: Settles in one frame.
SETTLES_PER_FRAME = 4096
#: Settles that may be unanswered before ``receive`` waits for their replies.
SETTLES_WAITING_MAX = 16 * 1024
#: Messages that one ``receive`` can return.
RECEIVE_MESSAGES_MAX = 1024
#: Longest wait of one call, seconds. A longer ``receive`` makes several calls.
RECEIVE_WAIT_MAX_S = 20.0
#: Most keys whose newest messages one call asks for.
LATEST_KEYS_MAX = 1024

#: Largest response or frame that the client accepts, bytes.
DECODE_BYTES_MAX = 64 * 1024 * 1024
#: Queues that are requested per page.
PAGE_SIZE = 1000
#: How long a reply queue outlives its requester, seconds.
REPLY_QUEUE_EXPIRES_S = 60.0
#: Replies that a requester may have in flight.
REPLIES_WINDOW = 1024
#: Requests of one requester that may wait for their replies. Further requests are refused.
REQUESTS_MAX = 65_536
#: Delay before a request is delivered again after its handler failed, seconds.
NACK_DELAY_S = 1.0
#: Most headers of one reject.
REJECT_HEADERS_MAX = 16
#: Longest name of a header, bytes.
HEADER_NAME_BYTES_MAX = 255
#: Cause, and names and values of the headers, of one reject, bytes.
REJECT_DETAILS_BYTES_MAX = 4096
#: Rejects with details in one frame, so that they fit the smallest request that a node may allow.
REJECT_DETAILS_PER_FRAME = 8
#: Feature level from which on all nodes know the options of a purge.
PURGE_OPTIONS_LEVEL = 5
#: Feature level from which on all nodes can replace messages, and select them by state or a part of the body.
TAKE_LEVEL = 6
#: Feature level from which on all nodes know holds, credit, changed headers and every settle in a
#: transaction.
HOLDS_LEVEL = 9
#: This package knows the settings up to this feature level. Its updates leave later ones as they are.
SETTINGS_LEVEL = 10
#: Groups that are read from older nodes, which cannot order them, to find old ones.
UNORDERED_GROUPS_MAX = 10_000
