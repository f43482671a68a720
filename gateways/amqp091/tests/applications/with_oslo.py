"""An RPC server or client of OpenStack, with Kolla-Ansible's settings: with_oslo.py URL NAME.

A server prints each broadcast that it gets. The client broadcasts each line of its input, and prints what a
call with that line returns.
"""

import os
import sys

import oslo_messaging
from oslo_config import cfg

SETTINGS = {
    "rabbit_quorum_queue": True,
    "rabbit_transient_quorum_queue": True,
    "rabbit_stream_fanout": True,
    "rabbit_qos_prefetch_count": 50,
}


class Endpoint:
    def announce(self, _context, text):
        # Handlers run in threads, and `print` writes its line end separately, so two lines could merge.
        os.write(sys.stdout.fileno(), f"{text}\n".encode())

    def shout(self, _context, text):
        return text.upper()


def main(url, name):
    # The driver registers its options when it is loaded.
    oslo_messaging.get_rpc_transport(cfg.CONF, url)
    for option, value in SETTINGS.items():
        cfg.CONF.set_override(option, value, "oslo_messaging_rabbit")
    transport = oslo_messaging.get_rpc_transport(cfg.CONF, url)
    if name != "client":
        target = oslo_messaging.Target(topic="compute", server=name)
        oslo_messaging.get_rpc_server(transport, target, [Endpoint()], executor="threading").start()
        sys.stdin.read()
        return
    client = oslo_messaging.get_rpc_client(transport, oslo_messaging.Target(topic="compute"))
    for line in sys.stdin:
        client.prepare(fanout=True).cast({}, "announce", text=line.strip())
        print(client.call({}, "shout", text=line.strip()), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
