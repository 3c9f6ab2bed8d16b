"""A worker that meets the rate limit of a web API, and postpones each task once."""

import sys

import pyzmesh

# The alert for an outage waits for a minute.
POSTPONED_SECONDS = 150


def call(task: pyzmesh.Task) -> None:
    if task.delivery == 1:
        raise pyzmesh.Retry(POSTPONED_SECONDS, "429 Too Many Requests")
    print("done", flush=True)


pyzmesh.Client(key=sys.argv[1]).work("webhooks", call)
