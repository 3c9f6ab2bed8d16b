"""The rate of an uplink over WSS beside a direct one, both with CURVE: -m edges.wss_rate COUNT"""

import statistics
import sys

from .proxies import KEYS, Nginx, Site
from .rate import PAYLOAD, measure, ready
from .stage import Node, uplink


def main() -> None:
    site, count = Site.of_program(), int(sys.argv[1])
    (hub,) = site.hub(1)
    url = Nginx(site, [hub.address]).urls()[0]
    edges = [
        Node(site, "direct", uplink([hub]), *KEYS),
        Node(site, "wss", f"--uplink={url}", "--uplink-ca=hub.crt", *KEYS),
    ]

    def rate(index: int, step: int) -> float:
        # With a topic for each route and direction, no earlier subscription gets a copy.
        topic = bytes([ord("b") + step + index])
        hellos = [ready(b"PUB"), ready(b"SUB") + b"\0\x02\x01" + topic]
        message = b"\x01\x01" + topic + b"\0\x80" + PAYLOAD
        ends = [edges[index].address, hub.address][::step]
        return measure(ends, hellos, message, len(message), count)

    for way, step in [("to the hub", 1), ("to the edge", -1)]:
        runs = [[rate(0, step), rate(1, step)] for _ in range(5)]
        direct, wss = map(statistics.median, zip(*runs, strict=True))
        print(f"{way}: direct {direct:,.0f}/s, WSS {wss:,.0f}/s, ratio {wss / direct:.2f}")
    site.close(keeps_logs=False)


if __name__ == "__main__":
    main()
