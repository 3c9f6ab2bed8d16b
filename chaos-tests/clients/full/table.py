"""The figures of a phase or of a whole run, beside their targets."""

from collections.abc import Mapping
from enum import Enum


class Row(Enum):
    OTHER_ACK = "slowest ack of another queue or topic", 1, "s"
    BACKLOG_ACK = "slowest ack of the moving queue", 3, "s"
    STEP = "longest step of the data thread", 50, "ms"
    LINKS = "bytes on links for a restart of the owner / the backlog", 2.5, ""
    MEMORY = "a node's peak memory / its memory at rest", 1.3, ""
    IDLE = "a node's share of a core while nothing is due", 1, "%"


def show(phases: Mapping[str, Mapping[Row, float]]) -> None:
    """Prints the worst figure of each row. Of several phases, it names the worst one."""
    for row in Row:
        title, target, unit = row.value
        figures = [(it[row], name) for name, it in phases.items() if row in it]
        worst, name = max(figures, default=(0, ""))
        figure = f"{worst:8.2f} {unit:<2}" if figures else f"{'-':>8}   "
        remark = f"{'MISSED' if worst > target else '':<6}  {name if len(phases) > 1 else ''}"
        print(f"  {title:<56}{figure}  target {target:>3} {unit:<2}  {remark}".rstrip(), flush=True)
