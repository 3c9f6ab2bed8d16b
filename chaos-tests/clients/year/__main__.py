"""Ages three nodes with 256 MiB each: restarts, a dead host, expiring topics and large messages.

It fails if a node ends, anything acked is lost, or a table exceeds its budget.
"""

import argparse
import time

import lab

from .hosts import Hosts
from .programs import Programs

# Every so many restarts, one is a crash.
CRASH_EVERY = 10


def live(hosts: Hosts, programs: Programs, options: argparse.Namespace) -> None:
    began, restarts = time.monotonic(), options.restarts
    for number in range(1, restarts + 1):
        restarted, near = hosts.nodes[number % 3], hosts.nodes[(number + 1) % 3]
        programs.write(near, options.topics // restarts)
        hosts.restart(restarted, crashes=number % CRASH_EVERY == 0)
        programs.verify(restarted)
        if number == restarts // 2:
            with hosts.dead(restarted):
                programs.overwrite(near, options.writes, hosts.check_budgets)
                programs.verify(near)
                hosts.show("with a dead host", time.monotonic() - began)
            programs.verify(restarted)
        hosts.check_budgets()
        if number in (restarts // 10, restarts):
            hosts.show(f"after {number} restarts", time.monotonic() - began)


def main() -> None:
    parser = lab.parser(__doc__)
    for name, default, text in [
        ("restarts", 100, "restarts, of each node in turn"),
        ("writes", 1_000_000, "acked writes while a host is dead"),
        ("topics", 200_000, "topics that expire"),
        ("followers", 100, "followers, which get a message of 2 MB at each restart"),
    ]:
        parser.add_argument(f"--{name}", type=int, default=default, help=f"{text} ({default})")
    options = parser.parse_args()
    lab.isolate()
    place = lab.Lab(options)
    hosts = Hosts(place)
    live(hosts, Programs(hosts.nodes[0], options.followers), options)
    place.close(keeps_logs=False)
    print("passed")


main()
