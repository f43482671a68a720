"""The first program in the cluster's namespaces: control_plane STATE MACHINE_COUNT LIFETIME_S."""

from __future__ import annotations

import contextlib
import secrets
import signal
import subprocess
import sys
import time
from pathlib import Path

from phalanx_harness import wait_until

from . import isolation, layout
from .api import Api, is_ready
from .layout import BRIDGE, CONTROL_ADDRESS, Daemons, State, machine_address, machine_name, module, run
from .lifetime import START_S_MAX
from .volumes import Provisioner

#: Against 1024 for each thread of the control plane.
MACHINE_CPU_SHARES = 4096
# With the cache that many clusters have: a name may give a pod's old address for 30 seconds.
COREFILE = """.:53 {{
    bind {address}
    kubernetes cluster.local in-addr.arpa {{
        kubeconfig {kubeconfig} test
        ttl 30
    }}
    template ANY ANY svc {{
        rcode NXDOMAIN
    }}
    cache 30
}}
"""


def create_network(machines: range) -> None:
    run("ip", "link", "set", "lo", "up")
    # Without an address of its own, a bridge changes it as pods come and go.
    run("ip", "link", "add", BRIDGE, "address", "02:00:00:00:00:01", "type", "bridge")
    for address in [CONTROL_ADDRESS, *map(machine_address, machines)]:
        run("ip", "address", "add", f"{address}/16", "dev", BRIDGE)
    run("ip", "link", "set", BRIDGE, "up")
    run("ip", "route", "add", layout.SERVICE_NETWORK, "dev", BRIDGE)
    for name in ("ipv4/ip_forward", "bridge/bridge-nf-call-iptables"):
        Path("/proc/sys/net", name).write_text("1")


def create_credentials(state: State) -> None:
    def certificate(name: str, *options: str) -> None:
        request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", "-subj", f"/CN={name}"]
        files = ["-keyout", f"{name}.key", "-out", f"{name}.crt"]
        subprocess.run([*request, *files, *options], cwd=state.folder, check=True, capture_output=True)

    names = f"IP:{CONTROL_ADDRESS},IP:{layout.API_SERVICE_ADDRESS},DNS:kubernetes.default.svc"
    extensions = ["-addext", f"subjectAltName={names}", "-addext", "basicConstraints=CA:FALSE"]
    certificate("ca")
    certificate("api", "-CA", "ca.crt", "-CAkey", "ca.key", *extensions)
    token = secrets.token_hex()
    state.token.write_text(token)
    state.write("tokens.csv", f"{token},admin,admin,system:masters\n")
    cluster = {"server": layout.API_URL, "certificate-authority": str(state.ca)}
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }
    state.write(state.kubeconfig.name, kubeconfig).chmod(0o600)


def start_api_server(state: State, daemons: Daemons) -> None:
    daemons.start("etcd", "etcd", f"--data-dir={state.folder}/etcd", "--unsafe-no-fsync")
    daemons.start(
        "api-server",
        "kube-apiserver",
        "--etcd-servers=http://127.0.0.1:2379",
        f"--advertise-address={CONTROL_ADDRESS}",
        f"--bind-address={CONTROL_ADDRESS}",
        f"--tls-cert-file={state.folder}/api.crt",
        f"--tls-private-key-file={state.folder}/api.key",
        f"--token-auth-file={state.folder}/tokens.csv",
        # So that a pod may do only what its chart grants.
        "--authorization-mode=RBAC",
        f"--service-account-key-file={state.folder}/api.key",
        f"--service-account-signing-key-file={state.folder}/api.key",
        "--service-account-issuer=https://kubernetes.default.svc",
        f"--service-cluster-ip-range={layout.SERVICE_NETWORK}",
        "--kubelet-preferred-address-types=InternalIP",
    )


def start_controllers(state: State, daemons: Daemons) -> None:
    options = [f"--kubeconfig={state.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
    daemons.start("scheduler", "kube-scheduler", *options)
    daemons.start(
        "controllers",
        "kube-controller-manager",
        *options,
        f"--root-ca-file={state.ca}",
        "--flex-volume-plugin-dir=/var/lib/volume-plugins",
    )
    daemons.start(
        "proxy",
        "env",
        f"LD_LIBRARY_PATH={next(state.debian.glob('usr/lib/*-linux-gnu'))}",
        "kube-proxy",
        f"--kubeconfig={state.kubeconfig}",
        f"--hostname-override={machine_name(1)}",
        "--proxy-mode=nftables",
        f"--nodeport-addresses={layout.NETWORK}",
        "--oom-score-adj=0",
        # With 0 it leaves these settings of the kernel alone.
        "--conntrack-max-per-core=0",
        "--conntrack-tcp-timeout-established=0",
        "--conntrack-tcp-timeout-close-wait=0",
    )
    corefile = COREFILE.format(address=CONTROL_ADDRESS, kubeconfig=state.kubeconfig)
    daemons.start("dns", "coredns", "-conf", state.write("Corefile", corefile))


def main(state: State, machine_count: int, lifetime_s: int) -> None:
    # The signal has no handler, so it ends this process, and with it the cluster, wherever it hangs.
    signal.alarm(lifetime_s)
    machines = range(1, machine_count + 1)
    isolation.confine(state.folder / "private")
    create_network(machines)
    create_credentials(state)
    daemons = Daemons(state)
    api = Api(state)

    def answers() -> bool:
        with contextlib.suppress(OSError):
            return bool(api.items("services"))
        return False

    def takes_pods() -> bool:
        ready = [node for node in api.items("nodes") if is_ready(node) and not node["spec"].get("taints")]
        return len(ready) == machine_count and bool(api.items("serviceaccounts"))

    start_api_server(state, daemons)
    wait_until("the API server answers", lambda: daemons.check() and answers(), START_S_MAX)
    for number in machines:
        cgroup = isolation.ChildCgroup(machine_name(number))
        cgroup.create(MACHINE_CPU_SHARES)
        command = module("cluster.machine", state.folder, str(number))
        daemons.start(machine_name(number), *cgroup.joining(), *isolation.unshared(), *command)
    start_controllers(state, daemons)
    provisioner = Provisioner(state, api)
    wait_until("all machines are ready", lambda: daemons.check() and takes_pods(), START_S_MAX)
    state.ready.touch()
    while daemons.check():
        # A request that has lost against another change is made again in the next round.
        with contextlib.suppress(OSError):
            provisioner.reconcile()
        time.sleep(1)


if __name__ == "__main__":
    main(State(Path(sys.argv[1])), int(sys.argv[2]), int(sys.argv[3]))
