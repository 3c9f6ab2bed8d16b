"""Fills three nodes with slow disks, moves their data, and measures what other clients notice.

It fails if data is lost or out of order, a healthy node or disk is reported as dead or failing, or
a phase does not end. The figures depend on the machine, so a missed target is only marked.
"""

import os
import sys

import lab

from . import hosts, phases, table
from .data import Data
from .mesh import MB, Mesh


def main() -> int:
    parser = lab.parser(__doc__)
    for name, default, text in [
        ("tasks", 460_000, "tasks of the long queue"),
        ("task-bytes", 1024, "size of each"),
        ("values", 900_000, "last values of 100 bytes"),
        ("queues", 9000, "queues with one delayed task"),
        ("disk-rate", 40, "MB that a disk writes in a second, or 0 for no limit"),
        ("drain", 120, "seconds of drain-timeout; with 30, as by default, drains end early"),
        ("limit", 240, "seconds without progress after which a phase has failed"),
    ]:
        parser.add_argument(f"--{name}", type=int, default=default, help=f"{text} ({default})")
    parser.add_argument("--phases", nargs="+", choices=phases.NAMES, default=phases.NAMES)
    parser.add_argument(
        "--from",
        dest="older",
        type=os.path.abspath,
        help="an older program: each restart upgrades it",
    )
    parser.add_argument("--keep-logs", action="store_true", help="also if the test passes")
    options = parser.parse_args()
    lab.isolate()
    place = lab.Lab(options)
    hosts.prepare(place)
    data = Data(options.tasks, options.task_bytes, options.values, options.queues)
    current, place.node = place.node, options.older or place.node
    mesh = Mesh(place, data, int(options.disk_rate * MB), options.limit, options.drain)
    try:
        phases.run(mesh, options.phases, current)
    finally:
        mesh.traffic.stop()
        mesh.destroy(mesh.nodes)
        (place.folder / phases.BACKUP).unlink(missing_ok=True)
    print("\nall phases")
    table.show(mesh.figures)
    place.close(keeps_logs=options.keep_logs or bool(mesh.failures))
    print(*mesh.failures, "FAILED" if mesh.failures else "passed", sep="\n")
    return int(bool(mesh.failures))


sys.exit(main())
