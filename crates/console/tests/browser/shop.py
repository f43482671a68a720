"""A shop in trouble, on three real nodes with access rules: what the tests and the screenshots look at."""

import json
import math
import random
import shutil
import subprocess
import threading
import time
from contextlib import ExitStack, contextmanager

import phalanx
from phalanx_harness import NODES, PASSWORD, TIMEOUT_S, Login, SecuredCluster, wait_until
from playwright.sync_api import sync_playwright

DEAD_LETTERS = 3000
COUNTRIES = ["de", "de", "fr", "us"]


@contextmanager
def chromium():
    path = shutil.which("chromium") or shutil.which("chromium-browser")
    assert path, "chromium is not on PATH"
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=path, args=["--disable-background-networking"])
        try:
            yield browser
        finally:
            browser.close()


def order(number):
    country = COUNTRIES[number % len(COUNTRIES)]
    body = {"order": f"A-{77000 + number}", "country": country, "total": 2**64 - 1 - number}
    return phalanx.Message(
        json.dumps(body), headers={"country": country}, content_type="application/json", group=f"cust-{number % 40}"
    )


class Shop(ExitStack):
    """Use it with `with`, which starts the nodes. Each node serves the console."""

    def __init__(self, binary):
        super().__init__()
        self.cluster = SecuredCluster(binary, console="shop-prod")
        self.binary = self.cluster.binary
        self._threads, self._end = [], threading.Event()

    def __enter__(self):
        super().__enter__()
        self.enter_context(self.cluster)
        rights = {"ann": "all", "bob": "manage,send", "billing": "send,receive", "guest": "observe"}
        for user, actions in rights.items():
            self.run("access", "allow", f"user:{user}", actions)
            self.cluster.set_password(user, PASSWORD)
        self.run("access", "allow", "user:ann", "cluster", "--all-namespaces")
        self.run("access", "deny", "user:bob", "manage", "orders")
        self.client = self.enter_context(
            phalanx.Client(self.cluster.addresses, namespace="shop", user=("billing", PASSWORD))
        )
        self.callback(self.stop_traffic)
        return self

    def command(self, *arguments, user="administrator"):
        """The words and the environment of a command for this cluster."""
        environment = self.cluster.environment(Login(user, PASSWORD)) | {"PHALANX_NAMESPACE": "shop"}
        return {"args": [self.binary, *arguments], "env": environment, "text": True}

    def run(self, *arguments, user="administrator"):
        command = self.command("--output", "json", *arguments, user=user)
        return subprocess.run(**command, input="", stdout=subprocess.PIPE, check=True).stdout

    def info(self, queue):
        return json.loads(self.run("queue", "info", queue))

    def consumers(self, queue):
        return self.info(queue)["consumers"]

    def history(self, queue):
        # While a shard has no leader, the command prints what it has, and fails.
        printed = subprocess.run(**self.command("--output", "json", "queue", "history", queue), stdout=subprocess.PIPE)
        return json.loads(printed.stdout or "{}").get("samples", [])

    def url(self, node=NODES[0]):
        return f"http://127.0.0.1:{self.cluster.console_ports[node]}/"

    def send(self, queue, messages):
        with self.client.producer(queue) as producer:
            for message in messages:
                producer.enqueue(message)

    def reject(self, queue, count, name, cause):
        """Sends `count` messages to a queue, and has a consumer reject them."""
        self.send(queue, (order(number) for number in range(count)))

        def work(share):
            with self.client.consumer(queue, name=name, window=1) as consumer:
                for _ in range(share):
                    consumer.next().reject(cause)

        workers = min(count, 20)
        threads = [threading.Thread(target=work, args=(count // workers,)) for _ in range(workers)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def open_for_business(self, scale):
        """Creates queues and topics, and starts steady traffic of about 100 times `scale` messages a second."""
        self.run("policy", "put", "slow", "orders", "--precedence", "10", "--lease", "45s")
        self.run("queue", "create", "failed")
        for queue in ["orders", "invoices", "emails"]:
            self.run("queue", "create", queue, "--dead-letter", "failed")
        self.run("queue", "create", "payments")
        self.run("queue", "create", "uploads", "--length-max", "1000")
        for topic in ["events", "events-eu"]:
            self.run("topic", "create", topic)
        for topic, name in [("events", "billing"), ("events", "search"), ("events-eu", "tax")]:
            self.run("subscription", "create", topic, name)
            self.consume(f"{topic}/{name}", f"{name}-1")
        self.run("binding", "create", "events", "eu", "--to", "events-eu", "--filter", "country in ('de', 'fr')")
        self.run("schedule", "create", "emails", "digest", "send the digest", "--cron", "0 7 * * *")
        self.run("queue", "update", "emails", "--ttl", "7d", user="bob")
        self.reject("invoices", DEAD_LETTERS, "billing-7", "no VAT id for this customer")
        self.reject("emails", 14, "mailer-2", "550 mailbox unavailable")
        self.consume("emails", "mailer-1")
        self.consume("invoices", "billing-7")
        self.orders_consumer = self.consume("orders", "billing-3")
        for queue, rate in [("orders", 45), ("emails", 32), ("events", 20), ("invoices", 3)]:
            self._background(self._produce, queue, rate * scale)

    def get_into_trouble(self):
        """Node 3 dies, one queue loses its consumer, one fills up, and one has a consumer that hangs."""
        self.cluster.kill(NODES[2])
        # Only the leader knows who the last consumer was, so it must not change after that one has left.
        wait_until(
            "another node leads", lambda: any(one["address"] for one in self.consumers("orders") if one["attached"])
        )
        # Nodes know since when a consumer is missing from their samples. The last one of a history is not kept.
        wait_until(
            "a sample has the consumer", lambda: any(sample["consumers"] for sample in self.history("orders")[:-1])
        )
        self.orders_consumer.set()
        self.send("uploads", ["a picture"] * 900)
        self.send("payments", (order(7) for _ in range(12)))
        self._background(self._hang, "payments", "payments-2")

    def consume(self, queue, name):
        """Starts a consumer, and returns the event that ends it."""
        leave = threading.Event()
        self._background(self._consume, queue, name, leave)
        return leave

    def _consume(self, queue, name, leave):
        words = ["consume", queue, "--follow", "--name", name, "--output", "raw"]
        process = subprocess.Popen(**self.command(*words, user="billing"), stdout=subprocess.DEVNULL)
        while not leave.is_set() and not self._end.wait(0.2):
            pass
        process.terminate()
        process.wait()

    def _hang(self, queue, name):
        with self.client.consumer(queue, name=name, window=1) as consumer:
            delivery = consumer.next()
            self._end.wait()
            delivery.ack()

    def _produce(self, queue, rate):
        number, phase = 0, random.uniform(0, 6)
        with self.client.producer(queue) as producer:
            while not self._end.wait(0.25):
                for _ in range(round(rate / 4 * (1 + 0.2 * math.sin(phase + time.monotonic() / 90)))):
                    producer.enqueue(order(number := number + 1))

    def _background(self, function, *arguments):
        self._threads.append(threading.Thread(target=function, args=arguments))
        self._threads[-1].start()

    def stop_traffic(self):
        self._end.set()
        for thread in self._threads:
            thread.join()


def sign_in(context, url, user):
    """Opens a page of the shop's namespace as this user."""
    page = context.new_page()
    page.set_default_timeout(TIMEOUT_S * 1000)
    page.goto(f"{url}overview?ns=shop")
    page.get_by_label("User").fill(user)
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Sign in").click()
    page.get_by_role("heading", name="Queues to look at first").wait_for()
    return page
