"""Measures three nodes, and other local servers for SQS clients, under the same load. Needs Linux.

Sixteen processes fill one queue for some seconds, and then receive and delete for at most as long.
"""

import argparse
import multiprocessing
import os
import time

from phalanx_harness import Cluster, cpu_seconds
from plain import PlainClient
from sdk import connect

CLIENTS = 16
BODY = "x" * 256
#: The kind of client, and the messages of one call.
LOADS = [("boto3", 1), ("boto3", 10), ("plain", 1), ("plain", 10)]


def send(sqs, url, batch):
    if batch == 1:
        sqs.send_message(QueueUrl=url, MessageBody=BODY)
        return 1
    entries = [{"Id": str(number), "MessageBody": BODY} for number in range(batch)]
    return len(sqs.send_message_batch(QueueUrl=url, Entries=entries)["Successful"])


def receive(sqs, url, batch):
    messages = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=batch).get("Messages", [])
    entries = [{"Id": str(number), "ReceiptHandle": one["ReceiptHandle"]} for number, one in enumerate(messages)]
    return len(sqs.delete_message_batch(QueueUrl=url, Entries=entries)["Successful"]) if entries else 0


def work(step, load, port, url, seconds, start, results):
    kind, batch = load
    sqs = connect(f"http://127.0.0.1:{port}") if kind == "boto3" else PlainClient(port)
    sqs.list_queue_tags(QueueUrl=url)
    start.wait()
    end, cpu_before, messages, times = time.monotonic() + seconds, time.process_time(), 0, []
    while (began := time.monotonic()) < end and (count := step(sqs, url, batch)):
        messages += count
        times.append(time.monotonic() - began)
    results.put((messages, times, time.process_time() - cpu_before))


def measure(step, load, ports, pids, url, seconds):
    start, results = multiprocessing.Barrier(CLIENTS + 1), multiprocessing.Queue()
    for client in range(CLIENTS):
        arguments = (step, load, ports[client % len(ports)], url, seconds, start, results)
        multiprocessing.Process(target=work, args=arguments, daemon=True).start()
    start.wait(60)
    began, cpu_before = time.monotonic(), cpu_seconds(pids)
    messages, times, cpu = zip(*(results.get(timeout=seconds + 120) for _ in range(CLIENTS)))
    took, times = time.monotonic() - began, sorted(sum(times, []))
    p50, p99 = (1000 * times[len(times) * percent // 100] for percent in [50, 99])
    cores = f"clients {sum(cpu) / took:.2f}" + (
        f", nodes {(cpu_seconds(pids) - cpu_before) / took:.2f}" if pids else ""
    )
    return f"{sum(messages) / took:8,.0f} messages/s, p50 {p50:6.1f} ms, p99 {p99:6.1f} ms; cores: {cores}"


def run(name, ports, pids, loads, seconds):
    sqs = connect(f"http://127.0.0.1:{ports[0]}")
    for load in loads:
        url = sqs.create_queue(QueueName=f"speed-{os.urandom(4).hex()}")["QueueUrl"]
        for step in [send, receive]:
            result = measure(step, load, ports, pids, url, seconds)
            print(f"{name:10} {load[0]} x{load[1]:<2} {step.__name__:7} {result}", flush=True)
        sqs.delete_queue(QueueUrl=url)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("phalanx", help="the binary")
    parser.add_argument("others", nargs="*", metavar="NAME=PORT", help="another server, which listens on 127.0.0.1")
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--client", choices=["boto3", "plain"], help="default: both")
    parser.add_argument("--only-others", action="store_true", help="do not measure Phalanx")
    options = parser.parse_args()
    loads = [(kind, batch) for kind, batch in LOADS if options.client in (None, kind)]
    if not options.only_others:
        with Cluster(options.phalanx, gateway="sqs") as nodes:
            run("phalanx", list(nodes.gateway_ports.values()), nodes.pids(), loads, options.seconds)
    for other in options.others:
        name, port = other.split("=")
        run(name, [int(port)], [], loads, options.seconds)


if __name__ == "__main__":
    main()
