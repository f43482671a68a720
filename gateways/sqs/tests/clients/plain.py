"""A client that costs little more than its system calls: JSON over one connection, without a valid signature."""

import functools
import json
import socket

#: Other servers find the service in this header.
AUTHORIZATION = "AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/sqs/aws4_request, SignedHeaders=host, Signature=00"


class PlainClient:
    """Has the methods of a client of boto3, and their two halves."""

    def __init__(self, port):
        self.port, self.socket = port, None

    def send(self, action, body, length=None):
        """Sends a request. With `length`, it announces more than it sends."""
        if self.socket is None:
            self.socket = socket.create_connection(("127.0.0.1", self.port), timeout=120)
            self.reader = self.socket.makefile("rb")
        head = (
            f"POST / HTTP/1.1\r\nhost: 127.0.0.1:{self.port}\r\nx-amz-target: AmazonSQS.{action}\r\n"
            f"authorization: {AUTHORIZATION}\r\ncontent-type: application/x-amz-json-1.0\r\n"
            f"content-length: {length or len(body)}\r\n\r\n"
        )
        self.socket.sendall(head.encode() + body)
        return self

    def read(self):
        """Status and body of the answer."""
        status = int(self.reader.readline().split()[1])
        headers = dict(line.lower().split(b":", 1) for line in iter(self.reader.readline, b"\r\n"))
        body = self.reader.read(int(headers[b"content-length"]))
        if b"close" in headers.get(b"connection", b""):
            self.close()
        return status, body

    def close(self):
        if self.socket is not None:
            self.reader.close()
            self.socket.close()
            self.socket = None

    def call(self, action, **parameters):
        status, body = self.send(action, json.dumps(parameters).encode()).read()
        assert status == 200, (action, status, body[:300])
        return json.loads(body or "{}")

    def __getattr__(self, name):
        return functools.partial(self.call, name.title().replace("_", ""))
