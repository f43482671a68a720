"""A program of test_failover.py, with azure-servicebus: with_python.py CONNECTION_STRING SUBSCRIPTION"""

import contextlib
import itertools
import os
import sys
import threading
import time

from azure.servicebus import NEXT_AVAILABLE_SESSION, ServiceBusMessage, parse_connection_string
from azure.servicebus.exceptions import ServiceBusError
from phalanx_harness import Login
from sdk import connect

TEXT, NAME = sys.argv[1:]
HAS_SESSIONS = NAME.endswith("sessions")
SESSIONS = 3
#: A receiver closes after so many messages, so that sessions change hands.
TURN_MESSAGES = 8
PAUSE_S = 0.15
holders = itertools.count(1)


def report(*words):
    os.write(1, f"{' '.join(map(str, words))}\n".encode())


def new_client():
    parts = parse_connection_string(TEXT)
    key = Login(parts.shared_access_key_name, parts.shared_access_key)
    authority = None if "Emulator" in TEXT else "ca.pem"
    return connect(parts.fully_qualified_namespace, key, authority, retry_backoff_factor=0.1, retry_total=8)


def send():
    with new_client().get_topic_sender("orders") as sender:
        for number in itertools.takewhile(lambda _: not os.path.exists("stop"), itertools.count(1)):
            for session in range(SESSIONS):
                sender.send_messages(ServiceBusMessage(str(number), subject=NAME, session_id=str(session)))
                report("sent", session, number)
            time.sleep(PAUSE_S)
    report("stopped")


def take_turn(receiver, holder):
    if HAS_SESSIONS:
        report("accepted", receiver.session.session_id, int(receiver.session.get_state() or 0), holder)
    for message in itertools.islice(receiver, TURN_MESSAGES):
        report("received", message.sequence_number, message.session_id, message, holder)
        if HAS_SESSIONS:
            receiver.session.set_state(str(message))
            report("stored", message.session_id, message, holder)
        receiver.complete_message(message)
        report("completed", message.sequence_number)


def receive():
    client = new_client()
    options = {"session_id": NEXT_AVAILABLE_SESSION if HAS_SESSIONS else None, "max_wait_time": 1}
    for holder in holders:
        with contextlib.suppress(ServiceBusError):
            with client.get_subscription_receiver("orders", NAME, **options) as receiver:
                take_turn(receiver, holder)


for job in [send, receive, receive]:
    threading.Thread(target=job).start()
