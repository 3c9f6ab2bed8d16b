"""Workers that get the signals of service managers and launchers."""

import signal
import sys

import pytest
from conftest import TIMEOUT, Mesh, Program, until

# The task is the code of its job.
WORKER = """
import os, signal, sys, threading, pyzmesh
signal.signal(signal.SIGINT, signal.default_int_handler)
stopped = threading.Event()
class Client(pyzmesh.Client):
    def stop(self):
        super().stop()
        stopped.set()
client = Client(sys.argv[1])
client.push("jobs", sys.argv[2])
client.work("jobs", lambda task: exec(task.body[0]))
assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
"""


def start(mesh: Mesh, job: str) -> Program:
    return mesh.run(sys.executable, "-uc", WORKER, *mesh.start(1), job)


def finishes(mesh: Mesh, job: str) -> None:
    assert start(mesh, job).process.wait(TIMEOUT) == 0
    until(lambda: mesh.queue("jobs")["done_total"] == 1)


@pytest.mark.parametrize("name", ["SIGTERM", "SIGINT"])
def test_a_signal_that_a_launcher_repeats_counts_once(mesh: Mesh, name: str) -> None:
    send = f"os.kill(os.getpid(), signal.{name})"
    # A busy machine must not turn the repetition into a second signal.
    finishes(mesh, f"pyzmesh.signals.DEBOUNCE_SECONDS *= 3; {send}; stopped.wait(); {send}")


def test_a_signal_that_reaches_another_thread_stops_the_worker(mesh: Mesh) -> None:
    finishes(mesh, "signal.pthread_kill(threading.get_ident(), signal.SIGTERM); stopped.wait()")


def test_a_later_signal_ends_the_process_in_mid_job(mesh: Mesh) -> None:
    worker = start(mesh, "print('begun'); threading.Event().wait()")
    until(lambda: worker.line() == "begun")
    until(lambda: worker.process.terminate() or worker.process.poll() is not None)
    assert worker.process.returncode == -signal.SIGTERM
