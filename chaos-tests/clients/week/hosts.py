"""Meshes that run the files of `zmesh init`, each node on a host of its own."""

import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from findings.machines import Node
from lab import Lab, Process, wait_for_mesh


class Host(Node):
    """Its programs connect to its own node."""

    def __init__(self, lab: Lab, name: str, folder: str) -> None:
        super().__init__(lab, name, {}, is_remote=True)
        self.file = lab.folder / f"{folder}/{self.host}.toml"
        self.key = f"{folder}/mesh.key_secret"
        self.mount_disk()

    def start(self) -> None:
        flags = f"--config={self.file}", f"--name={self.name}", f"--data-dir={self.disk}"
        self.process = self.lab.start(self.name, [*self._enter, self.lab.node, "node", *flags])

    def daemon(self, *words: str) -> Process:
        return self.lab.start(f"{self.name}-{words[0]}", self._command(words))

    def script(self, name: str) -> Process:
        """Starts a program of this folder with the mesh's key."""
        command = [sys.executable, str(Path(__file__).with_name(f"{name}.py")), self.key]
        return self.lab.start(f"{self.name}-{name}", [*self._enter, *command])

    def run(self, *words: str) -> bool:
        """Returns whether the command has succeeded. Thousands run, so they share one log."""
        with (self.lab.folder / f"logs/{self.name}-commands.log").open("a") as log:
            command = self._command(words)
            return subprocess.call(command, cwd=self.lab.folder, stdout=log, stderr=log) == 0

    def work_off(self, queue: str) -> bool:
        """Works until the queue is empty, as a job of cron. Returns whether a task was done."""
        mark = self.lab.folder / f"{queue}.done"
        mark.unlink(missing_ok=True)
        self.run("pull", queue, "--timeout=3s", f"--command=touch {mark.name}")
        return mark.exists()

    def _command(self, words: Sequence[str]) -> list[str]:
        return [*self._enter, self.lab.zmesh, *words, f"--key={self.key}"]


class Mesh:
    def __init__(self, lab: Lab, job: str, names: Sequence[str]) -> None:
        self.job, self.hosts = job, [Host(lab, it, job) for it in names]
        lab.run("init", f"--out={job}", *(it.host for it in self.hosts))
        for it in self.hosts:
            it.password = lab.run("key", "--http-password", it.key)

    def add_rule(self, queue: str, times: Mapping[str, float]) -> None:
        """Gives a queue the rule of `zmesh init` with further times, as the manual advises."""
        added = "".join(f'{key} = "{seconds:.0f}s"\n' for key, seconds in times.items())
        for it in self.hosts:
            text = it.file.read_text()
            retries = text.split('[[work-queue]]\nprefix = ""\n')[1].split("\n\n")[0]
            rule = f'name = "{queue}"\n{added}{retries}'
            it.file.write_text(f"{text}\n[[work-queue]]\n{rule}\n")

    def start(self) -> None:
        for it in self.hosts:
            it.start()
        wait_for_mesh(self.hosts)

    def scrape_config(self) -> dict[str, Any]:
        return {
            "job_name": self.job,
            "authorization": {"credentials_file": f"{self.job}/read-only-password"},
            "static_configs": [{"targets": [it.address for it in self.hosts]}],
        }
