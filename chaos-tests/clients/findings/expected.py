"""What operators rely on, stated apart from the catalogue: the levels, and what wakes somebody."""

CRITICAL = {
    "acks_wait",
    "certificate_expired",
    "data_missing",
    "disk_failing",
    "link_down",
    "member_dead",
    "member_disk_failing",
    "member_unreachable",
    "members_too_few",
    "messages_lost",
    "node_alone",
    "node_not_ready",
    "node_silent",
    "queue_outage",
    "rule_removed",
    "service_down",
    "values_lack_memory",
    "views_differ",
}
MINOR = {
    "clients_denied",
    "consumer_restarting",
    "data_dropped",
    "dead_letters",
    "editions_differ",
    "link_backlog",
    "link_lossy",
    "publishers_throttled",
    "queue_behind",
    "requests_fail",
    "rule_ending",
    "rule_incomplete",
    "scrape_password",
    "seeds_gone",
    "service_unknown",
    "single_copy",
    "subscriber_wildcard",
    "task_failing",
    "tasks_too_old",
    "tombstones_dropped",
    "values_nearly_full",
}
PAGES = {
    "acks_wait",
    "certificate_expired",
    "data_missing",
    "disk_failing",
    "link_down",
    "member_dead",
    "member_disk_failing",
    "member_unreachable",
    "node_alone",
    "node_silent",
    "queue_outage",
    "rule_removed",
    "service_down",
    "values_lack_memory",
    "views_differ",
}
# While these are present, no other rule pages either.
NEVER_PAGES = {"service_unknown"}
# Prometheus does not know the number in `--members`.
WITHOUT_ALERT = {"members_too_many"}
# This takes 251 nodes. A test in node/src/findings has its rule.
WITHOUT_SCENE = {"mesh_too_large"}
# The alert of each of these yields to that of another finding.
YIELDS_TO = {"member_disk_failing": "disk_failing", "pushes_wait": "acks_wait"}
# The alerts of these yield to that of `views_differ`.
NEEDS_ONE_VIEW = {"acks_wait", "data_missing", "node_alone"}
# A busy machine or a change of members causes these at any time, and they are then true.
OF_LOAD = {"data_moving", "member_suspect"}
ALERTS_OF_LOAD = {"ZmeshGossipStarved", "ZmeshMemberSuspect"}

# This outlasts every scene that has dropped anything.
AFTERMATH = {"data_dropped"}

EXIT_CODES = {"minor": 0, "warning": 1, "critical": 2}


def level(finding: str) -> str:
    return "critical" if finding in CRITICAL else "minor" if finding in MINOR else "warning"


def severity(finding: str) -> str:
    return "page" if finding in PAGES else "ticket"
