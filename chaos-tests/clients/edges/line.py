"""Edges behind NAT, on a line of 2 Mbit/s and 150 ms: -m edges.line SECONDS_OFFLINE"""

import fcntl
import itertools
import os
import queue
import struct
import subprocess
import sys
import threading
import time
from contextlib import suppress

import zmq
from lab import isolate

from .stage import Lab, Node, check_patterns, until, uplink

RATE, DELAY, BUFFER_SECONDS = 250_000, 0.075, 0.3
TUNSETIFF, TUN_WITHOUT_HEADER = 0x400454CA, 0x1001

HUB_ADDRESS = "10.0.0.1"

# The test reaches the edges over the device `side`. The hub sees only the router.
NETWORK = """
ip link set wan{n} netns {router}
ip address add {hub} peer 10.0.{n}.2 dev line{n}; ip link set line{n} up
ip link add lan netns {router} type veth peer name lan netns {host}
ip link add side{n} type veth peer name side netns {host}
ip address add 10.1.{n}.1/24 dev side{n}; ip link set side{n} up
nsenter -t {router} -n sh -ec '
  ip address add 10.0.{n}.2 peer {hub} dev wan{n}; ip link set wan{n} up
  ip address add 192.168.0.1/24 dev lan; ip link set lan up
  echo 1 > /proc/sys/net/ipv4/ip_forward
  nft "add table ip nat; add chain ip nat out {{ type nat hook postrouting priority 100; }}"
  nft add rule ip nat out oifname wan{n} snat to 10.0.{n}.2'
nsenter -t {host} -n sh -ec '
  ip link set lo up
  ip address add 10.1.{n}.2/24 dev side; ip link set side up
  ip address add 192.168.0.2/24 dev lan; ip link set lan up
  ip route add default via 192.168.0.1'
"""


def device(name: str) -> int:
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", name.encode(), TUN_WITHOUT_HEADER))
    return descriptor


def namespace(lab: Lab) -> int:
    holder = lab.start("host", ["unshare", "--net", "sh", "-c", "echo; exec cat"])
    until(lambda: holder.lines)
    return holder.popen.pid


class Site:
    """A host behind a router. Its line delays IP packets, because a kernel may lack netem."""

    def __init__(self, lab: Lab, number: int) -> None:
        self.is_up, self.bytes = True, [0, 0]
        ends = [device(f"line{number}"), device(f"wan{number}")]
        router, host = namespace(lab), namespace(lab)
        script = NETWORK.format(n=number, router=router, host=host, hub=HUB_ADDRESS)
        subprocess.run(["sh", "-ec", script], check=True)
        self.enter = ["nsenter", "-t", str(host), "-n"]
        self.flags = [f"--bind=10.1.{number}.2", "--data-dir=NAME", "--uplink-server-key=hub.key"]
        for way in [0, 1]:
            packets: queue.SimpleQueue = queue.SimpleQueue()
            threading.Thread(target=self.take, args=(way, ends[way], packets), daemon=True).start()
            threading.Thread(target=self.give, args=(ends[1 - way], packets), daemon=True).start()

    def take(self, way: int, source: int, packets: queue.SimpleQueue) -> None:
        free_at = 0.0
        with suppress(OSError):
            while packet := os.read(source, 2000):
                now, is_ipv4 = time.monotonic(), packet[0] >> 4 == 4
                if self.is_up and is_ipv4 and free_at < now + BUFFER_SECONDS:
                    free_at = max(free_at, now) + len(packet) / RATE
                    self.bytes[way] += len(packet)
                    packets.put((free_at + DELAY, packet))

    def give(self, target: int, packets: queue.SimpleQueue) -> None:
        with suppress(OSError):
            while True:
                due, packet = packets.get()
                time.sleep(max(0, due - time.monotonic()))
                os.write(target, packet)


def measure_traffic(hub: Node, edge: list[Node], site: Site) -> None:
    publisher, subscribers = hub.socket(zmq.PUB), [it.subscriber("bulk") for it in edge]
    before, start = sum(site.bytes), time.monotonic()
    for _ in range(2000):
        publisher.raw.send_multipart([b"bulk", os.urandom(996)])
    for subscriber in subscribers * 2000:
        assert subscriber.raw.poll(60_000)
        subscriber.raw.recv_multipart()
    ratio, seconds = (sum(site.bytes) - before) / 2e6, time.monotonic() - start
    print(f"four subscribing nodes: {ratio:.3f} times the bytes, {16 / seconds:.2f} Mbit/s")
    time.sleep(3)
    before = sum(site.bytes)
    time.sleep(28)
    idle = (sum(site.bytes) - before) / 28
    print(f"idle: {idle:.0f} B/s, with IP headers")
    assert ratio <= 1.2 and idle < 100


def survive_outage(hub: list[Node], edge: Node, site: Site, seconds: float) -> None:
    name = edge.uplink()["hub_node"]
    other, _, used = sorted(hub, key=lambda it: it.name == name)
    subscriber, here, there = edge.subscriber("vo"), edge.socket(), other.socket()
    member, audit = other.socket(), other.socket()
    assert member.ask("$zmesh.subscribe sale billing 1000").startswith("$zmesh.subscribed")
    audit.send("$zmesh.serve audit 1000")
    until(lambda: here.ask("mmi.service audit") == "200")
    until(lambda: here.ask("$zmesh.publish first sale first").endswith(" 1"))
    assert member.finish() == "sale first"
    caller, sold = edge.socket(), []
    expected, count, start = {}, 0, time.monotonic()
    while (elapsed := time.monotonic() - start - 3) < seconds:
        site.is_up = elapsed < 0
        if 0 <= elapsed < seconds - 10:
            caller.send(f"audit {count}")
        if elapsed > seconds / 2 and used.process.popen.poll() is None:
            edge.process.kill()
            used.process.kill()
            edge.start()
            subscriber, here = edge.subscriber("vo"), edge.socket()
            caller = edge.socket()
        assert here.ask(f"$zmesh.push {count} jobs {count}") == f"$zmesh.pushed {count}"
        assert here.ask(f"$zmesh.publish s{count} sale {count}") == f"$zmesh.published s{count} 1"
        topic, value = f"vo{count % 47}", "" if count % 5 == 0 else str(count)
        writer = there if count % 3 == 0 else here
        assert writer.ask(f"$zmesh.publish {count} {topic} {value}").startswith("$zmesh.published")
        expected[topic], count = value, count + 1
        while member.raw.poll(0):
            sold.append(member.finish())
        time.sleep(0.05)
    assert edge.values("vo")[-1].startswith("$zmesh.end")
    assert edge.values("v")[-1].startswith("$zmesh.error timeout")
    site.is_up, start, worker = True, time.monotonic(), other.socket()
    worker.send("$zmesh.work jobs 1000")
    assert [worker.finish() for _ in range(count)] == [str(it) for it in range(count)]
    sold += [member.finish() for _ in range(count - len(sold))]
    assert sold == [f"sale {it}" for it in range(count)]
    values = sorted(f"{topic} {value}" for topic, value in expected.items() if value)
    until(lambda: edge.values("vo")[:-1] == values == other.values("vo")[:-1])
    took = time.monotonic() - start
    assert not worker.raw.poll(3000) and not member.raw.poll(0) and not audit.raw.poll(0)
    subscriber.raw.close()
    print(f"{seconds:.0f} s offline: {count} tasks and as many messages once and in order")
    print(f"no expired request ran, and the values were equal after {took:.1f} s")


def main() -> None:
    isolate()
    lab = Lab.of_program()
    lab.run("key", "hub")
    sites = [Site(lab, 1), Site(lab, 2)]
    flags = ["--key=hub.key_secret", "--plain-clients=allow", "--topic=v=keep=1"]
    hub = lab.mesh("hub", 3, f"--bind={HUB_ADDRESS}", *flags)
    [shop] = lab.mesh("shop", 1, uplink(hub), *sites[0].flags, enter=sites[0].enter)
    plant = lab.mesh("plant", 4, uplink(hub), *sites[1].flags, enter=sites[1].enter)
    for node in [shop, *plant]:
        node.wait("online")
    # This comes first: the groups of the patterns cause traffic when they expire.
    measure_traffic(hub[0], plant, sites[1])
    for here, there in itertools.permutations([hub[0], shop, plant[3]], 2):
        check_patterns(here, there)
    print("all patterns work between the hub and two edges")
    for node in plant:
        node.process.kill()
    survive_outage(hub, shop, sites[0], float(sys.argv[1]))
    lab.close(keeps_logs=False)


if __name__ == "__main__":
    main()
