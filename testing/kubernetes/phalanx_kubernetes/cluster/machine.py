"""One machine, a containerd and a kubelet, in namespaces within the cluster's: machine STATE NUMBER."""

from __future__ import annotations

import os
import resource
import sys
import time
from pathlib import Path

from phalanx_harness import wait_until

from . import images, isolation, layout
from .layout import CannotRun, Daemons, State, machine_address, machine_name

CONTAINERD = """version = 2
disabled_plugins = ["io.containerd.snapshotter.v1.aufs"]
[grpc]
address = "{socket}"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pause}"
restrict_oom_score_adj = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "{plugins}"
conf_dir = "{networks}"
"""


def pod_network(number: int) -> dict[str, object]:
    addresses = {
        "subnet": layout.NETWORK,
        "rangeStart": f"10.240.{16 * number}.1",
        "rangeEnd": f"10.240.{16 * number + 15}.254",
        "gateway": layout.CONTROL_ADDRESS,
    }
    routes = [{"dst": layout.SERVICE_NETWORK, "gw": layout.CONTROL_ADDRESS}]
    ipam = {"type": "host-local", "ranges": [[addresses]], "routes": routes}
    bridge = {"type": "bridge", "bridge": layout.BRIDGE, "hairpinMode": True, "ipam": ipam}
    return {"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]}


def kubelet_configuration(number: int, socket: Path) -> dict[str, object]:
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": machine_address(number),
        "healthzPort": 0,
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "containerRuntimeEndpoint": f"unix://{socket}",
        "clusterDNS": [layout.CONTROL_ADDRESS],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "cgroupDriver": "cgroupfs",
        "volumePluginDir": "/var/lib/volume-plugins",
        # The host is shared: the kubelet must not manage its memory, disk, limits or firewall.
        "failSwapOn": False,
        "oomScoreAdj": 0,
        "maxOpenFiles": resource.getrlimit(resource.RLIMIT_NOFILE)[1],
        "enforceNodeAllocatable": ["none"],
        "evictionHard": {"memory.available": "0%", "nodefs.available": "0%", "imagefs.available": "0%"},
        "imageGCHighThresholdPercent": 100,
        "makeIPTablesUtilChains": False,
    }


def main(state: State, number: int) -> None:
    name = machine_name(number)
    private = state.folder / name / "private"
    # The new PID namespace came with a new /proc, which has lost the cluster's protection.
    isolation.confine(private)
    if breaches := isolation.breaches(private):
        raise CannotRun(f"no kubelet starts, because {'; '.join(breaches)}")

    daemons = Daemons(state)
    socket = state.folder / name / "containerd.sock"
    runtime = CONTAINERD.format(
        socket=socket,
        pause=layout.PAUSE_IMAGE,
        plugins=state.debian / "usr/lib/cni",
        networks=state.write(f"{name}/networks/pods.conflist", pod_network(number)).parent,
    )
    # Each of their threads would weigh half as much as all pods together, which have a cgroup of their own.
    os.nice(10)
    daemons.start(f"{name}-containerd", "containerd", "-c", state.write(f"{name}/containerd.toml", runtime))
    wait_until("containerd listens", lambda: daemons.check() and socket.exists())
    images.load_pause(state, socket)
    daemons.start(
        f"{name}-kubelet",
        "kubelet",
        f"--config={state.write(f'{name}/kubelet.yaml', kubelet_configuration(number, socket))}",
        f"--kubeconfig={state.kubeconfig}",
        f"--hostname-override={name}",
        f"--node-ip={machine_address(number)}",
        f"--node-labels={layout.ZONE_LABEL}={layout.ZONES[(number - 1) % len(layout.ZONES)]}",
    )
    while daemons.check():
        time.sleep(1)


if __name__ == "__main__":
    main(State(Path(sys.argv[1])), int(sys.argv[2]))
