"""What examples/sqs does, with a Celery worker, which runs until it is stopped: celery_orders.py QUEUE COUNT"""

import os
import sys
import threading
import time

from celery import Celery
from celery.signals import worker_ready

app = Celery("orders", broker=os.environ["AWS_ENDPOINT_URL"].replace("http://", "sqs://test:test@"))
app.conf.update(
    task_default_queue=sys.argv[1],
    task_acks_late=True,
    worker_redirect_stdouts=False,
    worker_prefetch_multiplier=10,
    broker_transport_options={"is_secure": False, "wait_time_seconds": 1, "polling_interval": 0.1},
)


@app.task
def process(order):
    os.write(1, f"processed {order}\n".encode())


@worker_ready.connect
def start_sending(**_):
    def send():
        for number in range(int(sys.argv[2])):
            process.delay(f"customer {number}")
            time.sleep(0.05)  # so that the worker keeps up, and the leader dies between two sends

    threading.Thread(target=send, daemon=True).start()


app.worker_main(["--quiet", "worker", "--concurrency=2", "--loglevel=error"])
