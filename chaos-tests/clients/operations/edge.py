"""The edge of the site. It knows its hub by one name, which has the addresses of all nodes."""

import shutil
import subprocess
from collections.abc import Sequence

from lab import PORT, Lab, Node


class Edge(Node):
    def __init__(self, lab: Lab) -> None:
        settings = {
            "cluster": "branch",
            "data-dir": str(lab.folder / "branch"),
            "uplink": [f"hub:{PORT}"],
            "uplink-server-key": "hub.key",
        }
        super().__init__(lab, "edge", settings)
        self._hosts = lab.folder / "hosts"
        self._hosts.touch()
        # The lab has its own mount namespace.
        subprocess.run(["mount", "--bind", self._hosts, "/etc/hosts"], check=True)

    def use_hub(self, nodes: Sequence[Node]) -> None:
        lines = ["127.0.0.1 localhost", *(f"{it.host} hub" for it in nodes)]
        # The mount stays with this file, so it is overwritten. It must never be empty.
        with self._hosts.open("r+") as file:
            file.write("\n".join(lines).ljust(1000) + "\n")

    def use_key(self, key: str) -> None:
        shutil.copy(self.lab.folder / f"{key}.key", self.lab.folder / "hub.key")
