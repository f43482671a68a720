"""An HTTP endpoint that checks notifications as the developer guide of SNS says."""

import base64
import functools
import json
import ssl
import threading
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from phalanx_harness import wait_until

SIGNED = {
    "Notification": ["Message", "MessageId", "Subject", "Timestamp", "TopicArn", "Type"],
    "SubscriptionConfirmation": ["Message", "MessageId", "SubscribeURL", "Timestamp", "Token", "TopicArn", "Type"],
}


def get(url):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response:
        return response.read()


@functools.cache
def public_key(url):
    return x509.load_pem_x509_certificate(get(url)).public_key()


def verified(body):
    envelope = json.loads(body)
    text = "".join(f"{name}\n{envelope[name]}\n" for name in SIGNED[envelope["Type"]] if name in envelope)
    algorithm = {"1": hashes.SHA1, "2": hashes.SHA256}[envelope["SignatureVersion"]]()
    signature = base64.b64decode(envelope["Signature"])
    public_key(envelope["SigningCertURL"]).verify(signature, text.encode(), PKCS1v15(), algorithm)
    return envelope


class Endpoint(ThreadingHTTPServer):
    """Keeps all requests. A raw message that is a status is answered with that status."""

    request_queue_size = 64

    def __init__(self, authority=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.protocol = "https" if authority else "http"
        self.url = f"{self.protocol}://ann:pw@127.0.0.1:{self.server_port}/hook"
        self.requests = []
        if authority:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            authority.issue_cert("127.0.0.1").configure_cert(context)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        """A node was killed."""

    def bodies(self, kind="Notification"):
        return [body for headers, body in list(self.requests) if headers["x-amz-sns-message-type"] == kind]

    def subscribe(self, sns, topic, **attributes):
        """Returns the URL that confirms."""
        sns.subscribe(TopicArn=topic, Protocol=self.protocol, Endpoint=self.url, Attributes=attributes)
        bodies = wait_until("the endpoint is asked", lambda: self.bodies("SubscriptionConfirmation"))
        return verified(bodies[0])["SubscribeURL"]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        length = int(self.headers["content-length"])
        body = self.rfile.read(length)
        if len(body) == length:
            self.server.requests.append((self.headers, body.decode()))
        self.send_response_only(int(body) if body in (b"404", b"503") else 200)
        self.end_headers()
