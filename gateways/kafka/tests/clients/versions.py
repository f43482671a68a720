#!/usr/bin/env python3
"""Clients for Go use three real nodes: `versions.py BINARY PROGRAM`. The program is made from `go/main.go`."""

import subprocess
import sys

from brokers import Brokers

#: The releases of Kafka that sarama is told.
RELEASES = "0.8.2.0 0.9.0.0 0.10.2.0 0.11.0.0 1.0.0 2.1.0 2.4.0 2.8.0 3.6.0 3.9.0".split()
#: Time limit for all of them, seconds.
RUN_S_MAX = 600

if __name__ == "__main__":
    with Brokers(sys.argv[1], shards=2) as nodes:
        subprocess.run([sys.argv[2], nodes.servers, *RELEASES], check=True, timeout=RUN_S_MAX)
