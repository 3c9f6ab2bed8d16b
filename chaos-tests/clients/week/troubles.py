"""How each part of the week breaks, and which alert must then name it."""

from collections.abc import Iterator
from dataclasses import dataclass

from findings.machines import GOSSIP_PORT, LINK_PORT
from operations.prometheus import Alert

from .team import Team

MINUTE = 60


@dataclass(frozen=True)
class Trouble:
    title: str
    alert: str
    # The label that names the broken part, and its value.
    label: str
    name: str
    within_seconds: float

    def explains(self, alert: Alert) -> bool:
        return alert.labels.get(self.label) == self.name

    def is_named_by(self, alert: Alert, summary: str) -> bool:
        is_own = self.explains(alert) and alert.labels["alertname"] == self.alert
        return is_own and self.name in summary.replace(":", " ").split() + summary.split()


def cause(team: Team) -> Iterator[Trouble]:
    """Breaks everything at once."""
    _, b, c = team.production.hosts

    c.drain()
    yield Trouble("a restarted node stays away", "ZmeshNodeDown", "instance", c.address, 3 * MINUTE)

    # No further night comes.
    within = 1.5 * team.day_seconds + 2 * MINUTE
    yield Trouble(
        "the nightly job does not run", "ZmeshTasksUnattended", "queue", "reports", within
    )

    team.is_mailer_slow = True
    yield Trouble(
        "cron's worker is too slow", "ZmeshFindingsAlternate", "queue", "mails", 15 * MINUTE
    )

    team.stop_worker("prices")
    team.start_worker("prices", "grep tea")
    yield Trouble(
        "a service fails good input", "ZmeshRequestsFail", "service", "prices", 9 * MINUTE
    )

    team.stop_worker("search")
    yield Trouble(
        "a deployment starts no worker", "ZmeshServiceDown", "service", "search", 3 * MINUTE
    )

    team.stop_worker("invoices")
    team.start_worker("invoices", "false")
    team.push("invoices")
    yield Trouble(
        "a deployed worker only fails", "ZmeshQueueFailing", "queue", "invoices", 19 * MINUTE
    )

    b.daemon("pull", "thumbs", "--command=sleep 3600")
    team.push("thumbs")
    yield Trouble("a job hangs", "ZmeshWorkStuck", "queue", "thumbs", 4 * MINUTE)

    (b.disk / "old-backups").write_bytes(bytes(40 << 20))
    yield Trouble("backups fill a disk", "ZmeshDiskFillingUp", "node", b.name, 12 * MINUTE)

    for direction in ["sport", "dport"]:
        team.staging.hosts[1].drop(f"tcp {direction} {{ {GOSSIP_PORT}, {LINK_PORT} }}")
    yield Trouble(
        "the second mesh splits", "ZmeshViewsDisagree", "job", team.staging.job, 4 * MINUTE
    )
