"""A Celery application with countdowns, retries, late acks, results and events. As a program: `STOP`."""

import os
import queue
import sys
import threading

from celery import Celery

TIMEOUT_S = 100
#: The first result of a batch comes after nearly all of its tasks, which must fit the time limit.
BATCH = 20

app = Celery("with_celery", backend="rpc://")
app.conf.update(task_acks_late=True, worker_send_task_events=True, broker_transport_options={"confirm_publish": True})
# By default events expire after five seconds, which a slow machine may take.
app.conf.event_queue_ttl = TIMEOUT_S


@app.task(bind=True, name="echo")
def echo(self, number):
    if number % 10 == 0 and self.request.retries == 0:
        raise self.retry(countdown=0.1)
    return number, self.request.retries


def watch_events(succeeded, is_ready):
    with app.connection() as connection:
        handlers = {"task-succeeded": succeeded.put, "worker-heartbeat": lambda _: is_ready.set()}
        app.events.Receiver(connection, handlers=handlers).capture()


def main(stop):
    succeeded, is_ready = queue.Queue(), threading.Event()
    threading.Thread(target=watch_events, args=(succeeded, is_ready), daemon=True).start()
    assert is_ready.wait(TIMEOUT_S), "no heartbeat of the worker"
    first = 0
    while not os.path.exists(stop):
        results = {}
        for number in range(first, first + BATCH):
            results[number] = echo.apply_async((number,), countdown=0.2 if number % 7 == 0 else None)
            print("confirmed", number)
        for number, result in results.items():
            assert result.get(TIMEOUT_S) == [number, int(number % 10 == 0)]
            print("received", number)
        # A task that ran twice would leave an event for the next batch.
        events = {succeeded.get(timeout=TIMEOUT_S)["uuid"] for _ in results}
        assert events == {result.id for result in results.values()}
        first += BATCH
    assert app.control.ping(timeout=TIMEOUT_S, limit=1), "the worker does not answer remote control"


if __name__ == "__main__":
    main(sys.argv[1])
