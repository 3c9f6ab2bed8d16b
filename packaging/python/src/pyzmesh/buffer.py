"""Publishing without an ack that never waits: what cannot be written waits in a buffer."""

import contextlib
import logging
import math
import threading
import time
from collections import deque
from collections.abc import Callable

from .connection import Connection
from .errors import BadRequest, Busy, Error
from .frames import Frames
from .loops import BATCH
from .nodes import Nodes
from .publisher import CHECK_SECONDS, FLUSH_SECONDS, Publisher

log = logging.getLogger("pyzmesh")

# The longest pause of the thread that waits for a connection, or for room in it.
MAX_PAUSE = 0.02


class BufferedPublisher(Publisher):
    """While the buffer has messages, new ones go behind them, and a thread writes them."""

    def __init__(self, nodes: Nodes, capacity: int) -> None:
        super().__init__(nodes)
        self._capacity, self._size = capacity, 0
        self._buffer: deque[Frames] = deque()
        # How many messages have left the buffer.
        self._taken = 0
        self._is_writing = self._has_thread = False
        self._give_up_at = math.inf

    def send(self, message: Frames) -> bool:
        """Raises `Busy` if the message can neither be written nor fits into the buffer."""
        with self._lock:
            if self._buffer:
                self._write(BATCH)
            if self._buffer or not super().send(message):
                self._add(message)
        if self._should_disconnect:
            self.disconnect()
        return True

    def write_buffer(self) -> int:
        # The holder may be interrupted by a signal handler, which waits for this.
        if self._lock.acquire(timeout=CHECK_SECONDS):
            try:
                self._write(len(self._buffer))
            finally:
                self._lock.release()
        if self._should_disconnect:
            self.disconnect()
        return len(self._buffer)

    def discard_buffer(self) -> int:
        # A send in another thread may still use the former one.
        discarded, self._buffer, self._size = self._buffer, deque(), 0
        return len(discarded)

    def flush(self) -> Callable[[], bool]:
        last, flush = self._taken + len(self._buffer), super().flush()
        return lambda: (not self.write_buffer() or self._taken >= last) and flush()

    def release(self) -> None:
        self._give_up_at = time.monotonic() + FLUSH_SECONDS
        if not self._buffer:
            self.disconnect()

    def disconnect(self) -> list[Connection]:
        if count := self.discard_buffer():
            log.warning("%d unacked messages of the publish buffer have reached no node", count)
        return super().disconnect()

    def _add(self, message: Frames) -> None:
        if error := self._limits.excess(message):
            raise error
        size = _size(message)
        if self._size + size > self._capacity:
            raise Busy(
                f"the publish buffer holds {self._size} of {self._capacity} bytes, and has no room "
                f"for {size} more: try again later, or raise publish_buffer"
            )
        self._buffer.append(message)
        self._size += size
        if not self._has_thread:
            # Python starts no thread in an exit handler. `flush` and `close` write, too.
            with contextlib.suppress(RuntimeError):
                threading.Thread(target=self._run, name="pyzmesh-buffer", daemon=True).start()
                self._has_thread = True

    def _write(self, count: int) -> None:
        if self._is_writing or self._is_sending:
            # A signal handler has interrupted another message.
            return
        buffer = self._buffer
        try:
            self._is_writing = True
            while count and buffer and buffer is self._buffer and self._pass_on(buffer[0]):
                self._size -= _size(buffer.popleft())
                self._taken += 1
                count -= 1
        finally:
            self._is_writing = False

    def _pass_on(self, message: Frames) -> bool:
        """Returns whether the message can leave the buffer."""
        try:
            return super().send(message)
        except BadRequest as error:
            # Before the first connection, the node's limits were unknown.
            log.warning("a message of the publish buffer was dropped: %s", error)
            self._has_lost = True
            return True
        except Error:
            # The process may have sockets again later.
            return False

    def _run(self) -> None:
        pause = CHECK_SECONDS
        while time.monotonic() < self._give_up_at:
            time.sleep(pause)
            taken = self._taken
            self.write_buffer()
            with self._lock:
                if not self._buffer:
                    self._has_thread = False
                    break
            pause = CHECK_SECONDS if self._taken > taken else min(2 * pause, MAX_PAUSE)
        if self._give_up_at < math.inf or self._should_disconnect:
            self.disconnect()


def _size(message: Frames) -> int:
    """Empty messages must fill the buffer, too."""
    return sum(map(len, message)) or 1
