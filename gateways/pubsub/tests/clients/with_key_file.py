"""Publishes and receives with TLS and GOOGLE_APPLICATION_CREDENTIALS, for test_access.py.

It succeeds if its stream ends as unauthenticated. It is a program, because gRPC reads the variable with its
trusted authorities only once in a process.
"""

import sys

from google.api_core import exceptions
from google.cloud import pubsub_v1
from phalanx_harness import TIMEOUT_S

endpoint = sys.argv[1]
publisher = pubsub_v1.PublisherClient(client_options={"api_endpoint": endpoint})
subscriber = pubsub_v1.SubscriberClient(client_options={"api_endpoint": endpoint})
stream = subscriber.subscribe(
    "projects/default/subscriptions/python", lambda message: print("received", message.data.decode())
)
publisher.publish("projects/default/topics/python", b"7").result(TIMEOUT_S)
error = stream.exception(TIMEOUT_S)
assert isinstance(error, exceptions.Unauthenticated), error
