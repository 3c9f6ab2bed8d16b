"""An edge whose only route is a proxy or nginx, under faults: -m edges.firewalls [ROUTE...]

The routes are proxy, wss, both, and shared, which is one URL for all nodes. This needs root.
"""

import subprocess
import sys
import time

from lab import isolate

from .proxies import HIDDEN_HOST, KEYS, Nginx, Site, Tinyproxy, connections, port_of
from .stage import Node, until
from .traffic import Traffic

IDLE_SECONDS, BREAK_SECONDS, LARGE_BYTES = 8, 60, 20_000_000

# The firewall knows the edge's sockets by this group.
GROUP = 4242
AS_EDGE = ["setpriv", f"--regid={GROUP}", "--clear-groups"]


def firewall(port: int, is_broken: bool = False) -> None:
    """Lets the edge connect only to this port. A broken line drops that port's packets."""
    rules = [f"meta skgid {GROUP} tcp flags == syn tcp dport != {port} reject with tcp reset"]
    rules += [f"tcp {it} {port} drop" for it in ["sport", "dport"] if is_broken]
    chain = f"chain out {{ type filter hook output priority 0; {'; '.join(rules)}; }}"
    script = f"table inet site\ndelete table inet site\ntable inet site {{ {chain}; }}\n"
    subprocess.run(["nft", "-f", "-"], input=script, text=True, check=True)


def build(site: Site, hub: list[Node], route: str) -> tuple[list[Nginx | Tinyproxy], list[str]]:
    """Returns the servers on a route, from the edge on, and the flags of the edge."""
    addresses = [it.address for it in hub]
    if route == "proxy":
        ports = list(map(port_of, addresses))
        proxy = Tinyproxy(site, ports, IDLE_SECONDS)
        return [proxy], [*proxy.flags, *(f"--uplink={HIDDEN_HOST}:{it}" for it in ports)]
    idle = ("read_timeout 60s", f"read_timeout {IDLE_SECONDS}s")
    if route == "shared":
        servers = "".join(f"server {it};" for it in addresses)
        start = f"upstream all {{{servers}}} server {{ proxy_next_upstream error timeout http_503;"
        nginx = Nginx(site, ["all"], idle, ("server {", start))
        return [nginx], [f"--uplink={nginx.urls()[0]}"]
    nginx = Nginx(site, addresses, idle)
    if route == "wss":
        return [nginx], [f"--uplink={it}" for it in nginx.urls()]
    assert route == "both", __doc__
    proxy = Tinyproxy(site, [nginx.port], IDLE_SECONDS)
    return [proxy, nginx], [*proxy.flags, *(f"--uplink={it}" for it in nginx.urls(HIDDEN_HOST))]


def restart_in_turn(hub: list[Node]) -> None:
    for node in hub:
        node.process.popen.terminate()
        node.process.succeed()
        node.start()
        until(lambda: all(it.run("members").count("alive") == len(hub) for it in hub), 1)


def wait_for_reconnect(edge: Node, before: int) -> None:
    until(lambda: connections(edge) > before)


def try_route(route: str) -> None:
    site = Site.of_program()
    hub = site.hub(3, "--data-dir=NAME")
    servers, flags = build(site, hub, route)
    firewall(servers[0].port)
    direct = Node(site, "direct", f"--uplink={hub[0].address}", *KEYS, enter=AS_EDGE)
    assert "refused" in until(lambda: direct.uplink()["last_error"])
    direct.process.kill()
    flags += [*KEYS, "--uplink-ca=hub.crt", "--data-dir=edge", f"--port={site.new_port('')}"]
    edge = Node(site, "edge", *flags, enter=AS_EDGE)
    traffic = Traffic(edge, hub)

    def report(scene: str) -> None:
        print(f"{route}: {scene}: all {traffic.acked()} acked items have arrived", flush=True)

    time.sleep(2 * IDLE_SECONDS)
    assert connections(edge) == 1, "pings must keep an idle uplink open"
    with traffic.flowing():
        restart_in_turn(hub)
        wait_for_reconnect(edge, 1)
    report(f"rolling restart with {edge.process.errors().count('uplink is down')} breaks")
    for server in servers:
        with traffic.flowing():
            before = connections(edge)
            server.reload()
            wait_for_reconnect(edge, before)
        report(f"reload of {type(server).__name__}")
    traffic.check(LARGE_BYTES)
    report("20 MB")
    with traffic.flowing():
        firewall(servers[0].port, is_broken=True)
        time.sleep(BREAK_SECONDS)
        assert edge.uplink()["state"] == "offline"
        firewall(servers[0].port)
        edge.wait("online")
    report("break of a minute")
    edge.process.kill()
    edge = Node(site, "edge", *flags, "--uplink-ping=1m", enter=AS_EDGE)
    traffic.check()
    until(lambda: "idle timeouts" in edge.process.errors())
    traffic.check()
    report("idle timeout")
    site.close(keeps_logs=False)


if __name__ == "__main__":
    isolate()
    for name in sys.argv[1:] or ["proxy", "wss", "both", "shared"]:
        try_route(name)
