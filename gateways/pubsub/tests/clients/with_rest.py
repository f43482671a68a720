"""Single calls of google-cloud-pubsub over REST, for test_failover.py."""

import itertools
import os
import sys
import time

from google import pubsub_v1
from google.api_core import exceptions, retry
from google.auth.credentials import AnonymousCredentials

KEYS = 4
ROUND_MESSAGES = 8
PAUSE_S = 0.1
#: Over REST, the client's default policy does not repeat a call whose connection breaks.
RETRY = retry.Retry(retry.if_transient_error, initial=PAUSE_S)


def publish(key, numbers):
    fields = {"ordering_key": str(key), "attributes": {"program": name}}
    messages = [{"data": b"%d" % number} | fields for number in numbers]
    response = publisher.publish(topic="projects/default/topics/orders", messages=messages, retry=RETRY)
    for message_id, number in zip(response.message_ids, numbers):
        print("published", message_id, key, number)


def consume():
    subscription = f"projects/default/subscriptions/{name}"
    request = {"subscription": subscription, "max_messages": 100, "return_immediately": True}
    received = subscriber.pull(request, retry=RETRY).received_messages
    messages = {each.ack_id: each.message for each in received}
    if not messages:
        return
    for message in messages.values():
        print("received", message.message_id, message.ordering_key, message.data.decode())
    try:
        subscriber.acknowledge(subscription=subscription, ack_ids=list(messages), retry=RETRY)
    except exceptions.BadRequest:
        return  # their deadline has passed, so they come again
    for message in messages.values():
        print("acked", message.message_id)


name = sys.argv[1]
options = {
    "transport": "rest",
    "credentials": AnonymousCredentials(),
    "client_options": {"api_endpoint": f"http://{os.environ.pop('PUBSUB_EMULATOR_HOST')}"},
}
publisher = pubsub_v1.PublisherClient(**options)
subscriber = pubsub_v1.SubscriberClient(**options)
for turn in itertools.count():
    if os.path.exists("stop"):
        print("stopped")
    else:
        publish(turn % KEYS, range(turn * ROUND_MESSAGES, (turn + 1) * ROUND_MESSAGES))
    consume()
    time.sleep(PAUSE_S)
