"""The batching publisher and the streaming subscriber of google-cloud-pubsub, for test_failover.py."""

import itertools
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from google.cloud import pubsub_v1
from google.cloud.pubsub_v1.subscriber.scheduler import ThreadScheduler

KEYS = 4
ROUND_MESSAGES = 8
PAUSE_S = 0.1
#: The subscriber waits for the receipts of each frame, so on a slow machine the publisher would outrun it.
BACKLOG_MAX = 24
#: What a killed node has not handed over returns after this time, seconds. The default is a minute.
DEADLINE_S = 10


def say(line):
    """One write, so that the lines of threads do not mix."""
    os.write(1, f"{line}\n".encode())


def process(message):
    say(f"received {message.message_id} {message.ordering_key} {message.data.decode()}")
    backlog.discard(int(message.data))
    ack = message.ack_with_response()
    ack.add_done_callback(lambda _: say(f"{'refused' if ack.exception() else 'acked'} {message.message_id}"))


def publish(number):
    backlog.add(number)
    topic = "projects/default/topics/orders"
    return publisher.publish(topic, b"%d" % number, ordering_key=str(number % KEYS), program=name)


name = sys.argv[1]
backlog = set()
options = pubsub_v1.types.PublisherOptions(enable_message_ordering=True)
publisher = pubsub_v1.PublisherClient(publisher_options=options)
flow_control = pubsub_v1.types.FlowControl(
    min_duration_per_lease_extension=DEADLINE_S,
    max_duration_per_lease_extension=DEADLINE_S,
)
subscription = f"projects/default/subscriptions/{name}"
# When leases expire, the client starts several callbacks of a key at once. One thread keeps their order.
scheduler = ThreadScheduler(ThreadPoolExecutor(1))
stream = pubsub_v1.SubscriberClient().subscribe(subscription, process, flow_control, scheduler)
numbers = itertools.count()
while not os.path.exists("stop") and not stream.done():
    count = ROUND_MESSAGES if len(backlog) < BACKLOG_MAX else 0
    futures = {number: publish(number) for number in itertools.islice(numbers, count)}
    for number, future in futures.items():
        say(f"published {future.result()} {number % KEYS} {number}")
    time.sleep(PAUSE_S)
say("stopped")
stream.result()
