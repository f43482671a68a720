"""Sends orders to a queue and processes them, with boto3: python orders.py QUEUE COUNT"""

import os
import sys
from concurrent.futures import ThreadPoolExecutor

import boto3

name, count = sys.argv[1], int(sys.argv[2])
is_fifo = name.endswith(".fifo")
# boto3 reads the variable by itself. Requiring it keeps this example away from a real AWS account.
sqs = boto3.client("sqs", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
url = sqs.create_queue(QueueName=name, Attributes={"FifoQueue": "true"} if is_fifo else {})["QueueUrl"]


def send_orders() -> None:
    for number in range(count):
        customer = f"customer-{number % 3}"
        fifo = {"MessageGroupId": customer, "MessageDeduplicationId": os.urandom(16).hex()} if is_fifo else {}
        sqs.send_message(QueueUrl=url, MessageBody=f"{customer} {number}", **fifo)


with ThreadPoolExecutor() as threads:
    sending, processed = threads.submit(send_orders), 0
    while processed < count:
        if sending.done():
            sending.result()  # raises the error of a send that failed
        answer = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)
        for message in answer.get("Messages", []):
            print("processed", message["Body"], flush=True)
            sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
            processed += 1
