"""A hub with a key, behind nginx with the manual's recipe, and Tinyproxy before both."""

import argparse
import re
import shutil
import signal
import socket
from collections.abc import Sequence

from lab import ROOT, Process

from .stage import Lab, Node, until

PASSWORD = "s3cret-word"
KEYS = ["--uplink-key=shop.key_secret", "--uplink-server-key=hub.key"]

# Only the proxy can resolve this name.
HIDDEN_HOST = "hub.test"

# Without the shutdown timeout, a reload would leave open WebSockets alone.
NGINX = """daemon off; pid nginx-{port}.pid; worker_shutdown_timeout 100ms; events {{}}
http {{
access_log off; client_body_temp_path temp; proxy_temp_path temp;
fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
{recipe}
}}"""


class Site(Lab):
    """A lab with the keys, the certificate and the proxy's password."""

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__(options)
        self.ingresses: list[Process] = []
        for name in ["hub", "shop"]:
            self.run("key", name)
        (self.folder / "clients").mkdir()
        shutil.copy(self.folder / "shop.key", self.folder / "clients")
        (self.folder / "password").write_text(PASSWORD + "\n")
        request = (
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=hub "
            f"-addext subjectAltName=DNS:localhost,DNS:{HIDDEN_HOST} -keyout hub.pem -out hub.crt"
        )
        self.start("openssl", request.split()).succeed()

    def hub(self, count: int, *flags: str) -> list[Node]:
        """Programs on loopback need no key, and nginx must not pass that right on."""
        access = ["--key=hub.key_secret", "--clients=clients", "--plain-clients=loopback"]
        rules = ["--topic=v=keep=1", "--work-queue=group-prefix=:absence=1h"]
        return self.mesh("hub", count, *access, *rules, *flags)

    def close(self, keeps_logs: bool) -> None:
        # A killed nginx would leave its workers behind.
        for process in self.ingresses:
            process.popen.terminate()
            process.wait()
        super().close(keeps_logs)


def wait_for_port(process: Process, port: int) -> None:
    def listens() -> bool:
        assert process.runs(), process.errors()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    until(listens, 0.02)


class Nginx:
    """Forwards its three paths to `targets` in turn. `changes` replace texts of the recipe."""

    def __init__(self, site: Site, targets: Sequence[str], *changes: tuple[str, str]) -> None:
        self.port = site.new_port("127.0.0.1")
        (recipe,) = re.findall(r"(?s)```nginx\n(.*?)```", (ROOT / "docs/firewalls.md").read_text())
        places = [("listen 443", f"listen 127.0.0.1:{self.port}"), ("/etc/nginx/", "")]
        places += [(f"10.0.0.{5 + it}:5555", targets[it % len(targets)]) for it in range(3)]
        for old, new in [*places, *changes]:
            assert old in recipe, old
            recipe = recipe.replace(old, new)
        file = site.folder / f"nginx-{self.port}.conf"
        file.write_text(NGINX.format(port=self.port, recipe=recipe))
        program = shutil.which("nginx") or "/usr/sbin/nginx"
        self.process = site.start("nginx", [program, "-e", "stderr", "-p", site.folder, "-c", file])
        site.ingresses.append(self.process)
        wait_for_port(self.process, self.port)

    def urls(self, host: str = "localhost") -> list[str]:
        return [f"wss://{host}:{self.port}/zmesh-uplink/{it}" for it in [1, 2, 3]]

    def reload(self) -> None:
        """Closes all connections."""
        self.process.popen.send_signal(signal.SIGHUP)


class Tinyproxy:
    """Wants a password, and connects only to these ports."""

    def __init__(self, site: Site, ports: Sequence[int], idle_seconds: int = 60) -> None:
        self.site, self.port = site, site.new_port("127.0.0.1")
        url = f"http://shop@127.0.0.1:{self.port}"
        self.flags = [f"--uplink-proxy={url}", "--uplink-proxy-password-file=password"]
        lines = [f"Port {self.port}", "Listen 127.0.0.1", f"Timeout {idle_seconds}"]
        lines += [f"BasicAuth shop {PASSWORD}", *(f"ConnectPort {it}" for it in ports)]
        (site.folder / "tinyproxy.conf").write_text("\n".join(lines) + "\n")
        (site.folder / "hosts").write_text(f"127.0.0.1 localhost {HIDDEN_HOST}\n")
        self._start()

    def _start(self) -> None:
        script = "mount --bind hosts /etc/hosts && exec tinyproxy -d -c tinyproxy.conf"
        command = ["unshare", "--map-root-user", "--mount", "sh", "-c", script]
        self.process = self.site.start("tinyproxy", command)
        wait_for_port(self.process, self.port)

    def reload(self) -> None:
        """Reloads, which keeps all connections, and then restarts, which closes them."""
        before = len(self.process.lines)
        self.process.popen.send_signal(signal.SIGUSR1)
        wait_for_port(self.process, self.port)
        until(lambda: any("Reloading config" in it for it in self.process.lines[before:]))
        self.process.kill()
        self._start()


def port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


def connections(edge: Node) -> int:
    """How often the uplink has come up."""
    return edge.process.errors().count("the uplink is up")
