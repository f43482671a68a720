"""Sends and processes orders with boto3 until the file `stop` exists, for test_failover.py: ENDPOINT QUEUE

It prints `processed CUSTOMER NUMBER`, and in the end `sent COUNT`.
"""

import itertools
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from sdk import connect

endpoint, queue = sys.argv[1:]
is_fifo = queue.endswith(".fifo")
sqs = connect(endpoint)


def send_orders():
    for number in itertools.count():
        if Path("stop").exists():
            return number
        customer = str(number % 3)
        fifo = {"MessageGroupId": customer, "MessageDeduplicationId": str(number)} if is_fifo else {}
        sqs.send_message(QueueUrl=queue, MessageBody=f"{customer} {number}", **fifo)


sending = ThreadPoolExecutor().submit(send_orders)
processed = set()
while not sending.done() or len(processed) < sending.result():
    answer = sqs.receive_message(QueueUrl=queue, MaxNumberOfMessages=10, WaitTimeSeconds=1)
    for message in answer.get("Messages", []):
        print("processed", message["Body"])
        sqs.delete_message(QueueUrl=queue, ReceiptHandle=message["ReceiptHandle"])
        processed.add(message["Body"])
print("sent", sending.result())
