"""One exception for each error code of the mesh."""

import re

MAX_DELAY_SECONDS = 366 * 86_400


class Error(Exception):
    """An error of the mesh. `code` is its code in the manual.

    `id` is set if a node has sent the error, but possibly empty. For a call, it is the id that
    `zmesh trace --request` takes.
    """

    code = "error"
    id: str | None = None


class BadRequest(Error):
    """The message is invalid or over the limits."""

    code = "bad_request"


class Denied(Error):
    """The client lacks the permission."""

    code = "denied"


class Busy(Error):
    """A limit is reached, or the node is about to stop."""

    code = "busy"


class NoWorker(Error):
    """The service has no worker."""

    code = "no_worker"


class Failed(Error):
    """The worker has reported a failure."""

    code = "failed"


class WorkerLost(Error):
    """The worker was lost. It may have executed the request."""

    code = "worker_lost"


class NodeLost(Error):
    """The connection to the node was lost. The request may have been executed."""

    code = "node_lost"


class Timeout(Error, TimeoutError):
    """No answer arrived in time. The operation may still take effect."""

    code = "timeout"


class WrongKey(Timeout):
    """The nodes refuse the client's keys, so waiting for the timeout would not help."""


class TimeLimit(BaseException):
    """Raised in a plain handler whose time is up. `except Exception` lets it pass.

    The causes are a queue's `time-limit`, `cancel_at_deadline`, and the end of a grace period.
    """


class Retry(Exception):
    """Raise this in a worker to fail its task, and have it delivered again `after` seconds."""

    def __init__(self, after: float, reason: str = "the worker has asked for a retry") -> None:
        if not 0 <= after <= MAX_DELAY_SECONDS:
            raise ValueError(f"after is {after}: it must be from 0 seconds to 366 days")
        # With both arguments, it can be pickled by a process pool.
        super().__init__(after, reason)
        self.after, self.reason = after, reason

    def __str__(self) -> str:
        return str(self.reason)


class Reject(Exception):
    """Raise this in a worker to make its task a dead letter at once."""


# After these errors, it is safe to resend a message that is deduplicated by its id.
PASSING = (Busy, Timeout, NodeLost)


def from_frames(code: bytes, text: bytes) -> Error:
    name = code.decode(errors="replace")
    kind = next((it for it in Error.__subclasses__() if it.code == name), Error)
    error = kind(text.decode(errors="replace"))
    request = re.search(r" \(request (\S+)\)$", str(error))
    error.code, error.id = name, request[1] if request else ""
    return error
