"""The socket of a subscription with a group."""

import zmq

from . import errors, sockets
from .frames import ERROR, SUBSCRIBED, Frames
from .gaps import Gaps
from .inbox import BUFFERED_BYTES, DRAIN_SECONDS, REPEAT_SECONDS, Inbox, widest
from .nodes import Nodes
from .reader import DRAIN, SYNCED, Reader
from .targets import ADDRESSES_PER_NAME


class Member(Inbox):
    """A member of a group without a credit. It joins repeatedly, as it may have reconnected.

    With `immediate`, libzmq would drop the unread messages of a node that closes.
    """

    def __init__(self, nodes: Nodes, prefixes: list[bytes], group: bytes, gaps: Gaps) -> None:
        self._prefixes, self._group = widest(prefixes), group
        self._awaited = set(self._prefixes)
        self._has_old_node, self._is_notice_due = False, True
        # The id of the syncs since the end of the last outage, and the number of outages.
        self._sync_id, self._outages = b"", 0
        super().__init__(nodes, zmq.DEALER, Reader, ADDRESSES_PER_NAME, gaps)
        self._connect()

    def _handle_notice(self, message: Frames) -> Frames | None:
        if message[0] == SUBSCRIBED:
            self._confirm(message[1])
            self._awaited.discard(message[1])
            self.is_ready, self._is_notice_due = not self._awaited, True
            if message[3:]:
                self.is_new_group = self.is_new_group or message[3] == b"new"
        elif message[0] == SYNCED:
            self._handle_synced(message[1], message[2:])
        elif message[0] == ERROR and b"is not a command" in message[2]:
            self._has_old_node = self._is_draining
        elif message[0] == ERROR and message[1] != b"busy" and not self._is_draining:
            raise errors.from_frames(message[1], message[2])
        return None

    def _handle_synced(self, id: bytes, joined: list[bytes]) -> None:
        if id != self._sync_id or not (self._gaps and self._gaps.is_unconfirmed):
            return
        for prefix in joined:
            # If the connection has ended since, the next confirmation reports another gap.
            if self._gaps.confirm(prefix, None, is_answer=True):
                self._count_gap()

    def _handle_recovery(self, gaps: Gaps) -> None:
        """A node confirms a join only once for each connection, so one that survives needs a sync.

        A new connection may have been confirmed before the status changed.
        """
        self._outages += 1
        self._sync_id = b"gap %d" % self._outages
        if gaps.is_unconfirmed:
            # See `Inbox._begin_drain`.
            self._reader.read_ahead(BUFFERED_BYTES)
            self._repeat()
        elif not gaps.is_held:
            self._count_gap()

    def _repeat(self) -> None:
        """A member writes only when it has read everything: see `Inbox._begin_drain`."""
        if self._is_draining:
            return
        if self._is_notice_due:
            # The node then sends no PINGs, whose answers would be writes, too.
            self._tell_nodes(b"$zmesh.notices")
            self._is_notice_due = False
        for prefix in self._prefixes:
            self._tell_nodes(b"$zmesh.subscribe", prefix, self._group)
        if self._sync_id and self._is_unconfirmed():
            self._tell_nodes(b"$zmesh.sync", self._sync_id)

    def _leave(self) -> None:
        for prefix in self._prefixes:
            self._tell_nodes(b"$zmesh.unsubscribe", prefix, self._group)

    def _ask_for_end(self) -> None:
        self._tell_nodes(b"$zmesh.sync", DRAIN)

    def _drain_seconds(self) -> float:
        synced = self._reader.synced
        if len(synced) >= len(self._targets):
            return 0.0
        # Others may be down. A node of 0.2.0 cannot confirm, but sends its last messages at once.
        is_awaited = any(it.key not in synced for it in self._reader.sources())
        return DRAIN_SECONDS if is_awaited and not self._has_old_node else REPEAT_SECONDS

    def _tell_nodes(self, *message: bytes) -> None:
        """The socket uses its connections in turn, and keeps messages for those that are down."""
        for _ in range(len(self._targets)):
            sockets.send(self._socket, list(message))
