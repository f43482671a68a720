"""A load balancer that gives each request to the next node, and loses answers, so that SDKs repeat calls."""

import http.client
import itertools
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

#: Of so many answers to each action on messages, one is lost after the node has carried the call out.
LOSS_PERIOD = 7
LOSSY_ACTIONS = [b"SendMessage", b"ReceiveMessage", b"DeleteMessage"]


class Balancer(ThreadingHTTPServer):
    def __init__(self, ports):
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.ports = itertools.cycle(ports)
        self.answers = {action: itertools.count(1) for action in LOSSY_ACTIONS}
        self.lost = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        """A node or a client has gone. The other side sees its connection close."""

    def connect(self):
        while True:
            node = http.client.HTTPConnection("127.0.0.1", next(self.ports))
            try:
                node.connect()
                return node
            except ConnectionRefusedError:
                continue


class Forwarder(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        node = self.server.connect()
        node.request("POST", self.path, body, dict(self.headers))
        answer = node.getresponse()
        content = answer.read()
        node.close()
        asked = self.headers.get("x-amz-target", "").encode() or body
        for action, answers in self.server.answers.items():
            if action in asked and next(answers) % LOSS_PERIOD == 0:
                self.server.lost.append(action)
                return
        self.send_response_only(answer.status)
        for name, value in answer.getheaders():
            if name.lower() != "connection":
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)
