"""Nodes with what can fail around them: a process, a disk, and a host with a firewall."""

import itertools
import os
import signal
import subprocess
import urllib.request
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import lab

from . import series

ROUTER = "10.0.0.1"
GOSSIP_PORT, LINK_PORT = lab.PORT + 1, lab.PORT + 2
_wires = itertools.count(2)


def shell(script: str, before: list[str] | None = None, folder: Path | None = None) -> None:
    command = [*(before or []), "sh", "-ec", script]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0, f"{script}: {done.stderr}"


def prepare(laboratory: lab.Lab) -> None:
    """Makes the lab's private network a router, and builds the library for faulty disks."""
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    source = Path(__file__).with_name("sync.c")
    shell(f"ip address add {ROUTER} dev lo")
    shell(f"cc -shared -fPIC -o sync.so '{source}'", folder=laboratory.folder)


class Node(lab.Node):
    """With `is_remote`, it has a network of its own, which the lab routes."""

    def __init__(
        self, laboratory: lab.Lab, name: str, settings: Mapping[str, Any], is_remote: bool
    ) -> None:
        super().__init__(laboratory, name, settings)
        self.disk = laboratory.folder / f"{name}.disk"
        self.is_paused = False
        self._fault = laboratory.folder / f"{name}.fault"
        self._enter: list[str] = []
        if is_remote:
            self._move_to_own_host()

    def _move_to_own_host(self) -> None:
        holder = self.lab.start("host", ["unshare", "--net", "sh", "-c", "echo; exec cat"])
        lab.until("a network namespace", lambda: holder.lines)
        number = next(_wires)
        self._enter = ["nsenter", f"--net=/proc/{holder.popen.pid}/ns/net"]
        self._wire, self.host = f"wire{number}", f"10.0.0.{number}"
        self.address, self.gossip = f"{self.host}:{lab.PORT}", f"{self.host}:{GOSSIP_PORT}"
        self.settings["bind"] = self.host
        # The router gets no new address, because Chromium would abort its requests.
        shell(f"""
            ip link add {self._wire} type veth peer name eth0 netns {holder.popen.pid}
            ip link set {self._wire} addrgenmode none || true
            ip link set {self._wire} up
            ip route add {self.host} dev {self._wire} src {ROUTER}""")
        script = f"""
            ip link set lo up
            ip link set eth0 up
            ip address add {self.host} dev eth0
            ip route add default via {ROUTER} dev eth0 onlink"""
        shell(script, self._enter)

    def start(self) -> None:
        self.write_settings()
        command = [*self._enter, self.lab.node, "node", f"--config={self.file}"]
        variables = {"LD_PRELOAD": str(self.lab.folder / "sync.so"), "FAULT": str(self._fault)}
        self.process = self.lab.start(self.name, command, variables)

    def reload(self, **settings: Any) -> None:
        self.change(**settings)
        self.write_settings()
        self.process.popen.send_signal(signal.SIGHUP)

    def change(self, **settings: Any) -> None:
        """Changes settings for the next start. `None` removes one."""
        self.settings.update({name.replace("_", "-"): it for name, it in settings.items()})
        self.settings = {name: it for name, it in self.settings.items() if it is not None}

    def kill(self) -> None:
        self.process.popen.kill()
        self.process.wait()
        self.is_paused = False

    def drain(self) -> None:
        self.process.popen.terminate()
        self.process.wait()

    def restart(self, **settings: Any) -> None:
        self.drain()
        self.change(**settings)
        self.start()

    def pause(self) -> None:
        self.is_paused = True
        self.process.pause()

    def resume(self) -> None:
        self.is_paused = False
        self.process.resume()

    def scrape(self) -> str | None:
        """Returns `None` if the node is down."""
        if self.is_paused or not self.process.runs():
            return None
        return series.scrape(self.address, self.password)

    def delete(self, path: str) -> None:
        request = urllib.request.Request(f"http://{self.address}{path}", method="DELETE")
        series.HTTP.open(request, timeout=lab.TIMEOUT).close()

    def mount_disk(self) -> None:
        """It is in memory, so that it is fast and has room, whatever else the machine does."""
        self.disk.mkdir()
        shell(f"mount -t tmpfs -o size=96m,mode=700 none '{self.disk}'")
        self.change(data_dir=str(self.disk))

    def remove(self) -> None:
        if hasattr(self, "process"):
            self.kill()
        if os.path.ismount(self.disk):
            shell(f"umount --lazy '{self.disk}'")

    def syncs(self, how: str) -> None:
        """Lets them `work`, `fail`, or be `slow`."""
        new = self._fault.with_suffix(".new")
        new.symlink_to(how)
        new.replace(self._fault)

    def drop(self, packets: str) -> None:
        """Adds a rule for incoming packets to the firewall."""
        assert self._enter, "it would apply to all nodes"
        chain = "chain input { type filter hook input priority 0; " + packets + " drop; }"
        shell(f"nft 'table ip firewall {{ {chain}; }}'", self._enter)

    def open_firewall(self) -> None:
        shell("nft delete table ip firewall", self._enter)

    def slow_line(self) -> None:
        """Limits what the host receives to 125 kB a second."""
        shell(f"tc qdisc add dev {self._wire} root tbf rate 1mbit burst 16k latency 50ms")

    def fast_line(self) -> None:
        shell(f"tc qdisc delete dev {self._wire} root")
