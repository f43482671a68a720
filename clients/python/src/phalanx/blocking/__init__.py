"""The blocking client. It runs `phalanx.aio` on an event loop in a background thread."""

from phalanx.blocking.client import Admin, Client
from phalanx.blocking.consumer import Consumer, Delivery, Receiver
from phalanx.blocking.credit_stream import CreditStream
from phalanx.blocking.producer import Producer
from phalanx.blocking.records import Records, RecordWatch
from phalanx.blocking.topic_log import TopicLog
from phalanx.blocking.transaction import Transaction

__all__ = [
    "Admin",
    "Client",
    "Consumer",
    "CreditStream",
    "Delivery",
    "Producer",
    "Receiver",
    "RecordWatch",
    "Records",
    "TopicLog",
    "Transaction",
]
