"""Builds and calls the driver in Java, which has Qpid JMS and Artemis."""

import json
import socket
from pathlib import Path

from phalanx_harness import TIMEOUT_S, install

JAVA = ["java", "-Xmx1g", "-Xmn400m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
ARTIFACTS = [
    *install.ARTEMIS,
    "org.apache.qpid:qpid-jms-client:2.11.0",
    "com.google.code.gson:gson:2.15.0",
    "org.slf4j:slf4j-nop:2.0.20",
]


class Refusal(Exception):
    """A `JMSException` other than a timeout."""


def command(port, artemis_port):
    jars = f"{install.maven(*ARTIFACTS)}/*"
    sources = sorted(Path(__file__).resolve().with_name("driver").glob("*.java"))
    options = ["-J-XX:TieredStopAtLevel=1", "-proc:none", "-Xlint:all,-path,-classfile", "-Werror"]
    classes = install.kept(
        "classes",
        [jars, [source.read_text() for source in sources]],
        lambda installation: installation.run("javac", *options, "-cp", jars, "-d", ".", *sources),
    )
    return [*JAVA, "-cp", f"{classes}:{jars}", "Driver", str(port), str(artemis_port)]


class Driver:
    def __init__(self, port):
        self._socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
        self._responses = self._socket.makefile()

    def call(self, call, **fields):
        """The fields are those of Request.java."""
        self._socket.sendall(json.dumps({"call": call} | fields).encode() + b"\n")
        response = json.loads(self._responses.readline())
        if "failure" in response:
            raise RuntimeError(response["failure"])
        if "refusal" in response:
            raise Refusal(response["refusal"])
        return response.get("value")

    def close(self):
        self._responses.close()
        self._socket.close()
