"""Uplinks through Tinyproxy and nginx. firewalls.py has the faults that take long."""

import base64
import shutil
import signal
import socket
import ssl
from collections.abc import Iterator

import pytest
import zmq
from zmq.auth import load_certificate
from zmq.utils.monitor import recv_monitor_message

from .mocks import answer, forward, relay, serving, upgrade
from .proxies import HIDDEN_HOST, KEYS, PASSWORD, Nginx, Site, Tinyproxy, connections, port_of
from .stage import TIMEOUT, Node, until
from .traffic import Traffic

CA = "--uplink-ca=hub.crt"
TYPES = ["PUB", "SUB", "XPUB", "XSUB", "REQ", "REP", "DEALER", "ROUTER", "PUSH", "PULL", "PAIR"]


@pytest.fixture
def site() -> Iterator[Site]:
    with Site.of_test() as site:
        yield site


def check_errors(site: Site, errors: dict[str, str], *flags: str) -> Node:
    """An edge with these addresses reports each one's error in all places, and no password."""
    edge = Node(site, "edge", f"--uplink={','.join(errors)}", "--log=debug", *flags)
    until(lambda: "the uplink is down" in edge.process.errors(), 0.02)
    login = base64.b64encode(f"shop:{PASSWORD}".encode()).decode()
    for text in [edge.process.errors(), edge.run("doctor"), edge.http("/api/v1/mesh")]:
        assert PASSWORD not in text and login not in text
        parts = " ".join(text.split()).split("; ")
        for address, error in errors.items():
            assert any(address in it and error in it for it in parts), (error, text)
    return edge


def status(port: int, path: str, protocol: str = "zmesh.uplink") -> int | None:
    with socket.socket() as connection:
        connection.settimeout(TIMEOUT)
        is_open = connection.connect_ex(("127.0.0.1", port)) == 0
        return upgrade(connection, path, protocol) if is_open else None


def test_a_new_edge_loses_nothing_through_a_proxy_and_nginx(site: Site) -> None:
    hub = site.hub(3)
    nginx = Nginx(site, [it.address for it in hub])
    proxy = Tinyproxy(site, [nginx.port])
    site.run("init", "--edge=new", "--hub-key=hub.key", CA, *proxy.flags, *nginx.urls(HIDDEN_HOST))
    assert (site.folder / "new/proxy-password").stat().st_mode & 0o077 == 0
    assert "proxy-password uplink-ca.pem" in (site.folder / "new/install-zmesh").read_text()
    shutil.copy(site.folder / "new/new.key", site.folder / "clients")
    for node in hub:
        node.process.popen.send_signal(signal.SIGHUP)
    edge = Node(site, "new", "--config=new/edge.toml", "--data-dir=data")
    name = until(lambda: edge.uplink()["hub_node"])
    *others, used = sorted(hub, key=lambda it: it.name == name)
    traffic = Traffic(edge, others)
    traffic.check(1_000_000)
    with traffic.flowing():
        before = until(lambda: connections(edge))
        nginx.reload()
        until(lambda: connections(edge) > before)
        assert edge.uplink()["hub_node"] == name
        used.process.popen.terminate()
        used.process.succeed()


def test_an_edge_moves_although_its_load_balancer_learns_late_of_the_drain(site: Site) -> None:
    leaving, *others = site.hub(3)
    target = leaving
    with serving(lambda client: forward(client, port_of(target.address))) as balancer:
        edge = Node(site, "edge", f"--uplink={balancer}", *KEYS)
        edge.wait("online")
        traffic = Traffic(edge, others)
        with traffic.flowing():
            leaving.process.popen.terminate()
            until(lambda: "no other node of the hub" in edge.process.errors(), 0.02)
            target = others[0]
            leaving.process.succeed()
    assert "abandoned" not in leaving.process.errors()


def test_each_failure_at_a_proxy_names_its_remedy(site: Site) -> None:
    (hub,) = site.hub(1)
    ports = [port_of(hub.address), port_of(hub.link), site.new_port(""), site.new_port("")]
    proxy = Tinyproxy(site, ports[:3])
    good, link, dead, forbidden = (f"{HIDDEN_HOST}:{it}" for it in ports)
    errors = {link: "a ZeroMQ port", dead: "cannot reach the hub", forbidden: "allow CONNECT"}
    check_errors(site, errors, *proxy.flags, *KEYS)
    with (
        serving(answer("407 No\r\nProxy-Authenticate: NTLM")) as windows,
        serving(answer("200 OK")) as filtering,
        serving(answer("200 OK\r\nLong: " + "a" * 9000)) as wordy,
    ):
        for address, error in [
            (f"127.0.0.1:{proxy.port}", "wants a password"),
            (f"127.0.0.1:{ports[2]}", "is unreachable"),
            (hub.link, "the port in uplink-proxy"),
            (windows, "offers no Basic"),
            (filtering, "passes only TLS"),
            (wordy, "a header of over"),
        ]:
            check_errors(site, {good: error}, f"--uplink-proxy=http://{address}").process.kill()
    (site.folder / "password").write_text(f"{PASSWORD}-old")
    edge = check_errors(site, {good: "refuses the user or password"}, *proxy.flags, *KEYS)
    (site.folder / "password").write_text(f"{PASSWORD}\r\n")
    edge.process.popen.send_signal(signal.SIGHUP)
    until(lambda: connections(edge))
    # The log also names a cause that follows the first error of an outage.
    proxy.process.kill()
    until(lambda: "is unreachable" in edge.process.errors())


def test_a_refused_login_is_repeated_only_after_a_reload(site: Site) -> None:
    logins = []

    def refuse(connection: socket.socket) -> None:
        logins.append(connection)
        answer("407 No")(connection)

    # On a very busy machine, further logins stop waiting for the first answer.
    errors = {f"h:{port}": "5 minutes or a reload" for port in range(1, 9)}
    with serving(refuse) as proxy:
        flags = [f"--uplink-proxy=http://shop@{proxy}", "--uplink-proxy-password-file=password"]
        edge = check_errors(site, errors, *flags)
        before = len(logins)
        assert before < len(errors)
        edge.process.popen.send_signal(signal.SIGHUP)
        until(lambda: len(logins) > before, 0.02)


def test_each_failure_of_a_certificate_names_its_remedy(site: Site) -> None:
    pem, dead = (site.folder / "hub.crt").read_text(), [f"127.0.0.1:{site.new_port('')}"]
    (site.folder / "windows.crt").write_bytes(pem.replace("\n", "\r\n").encode("utf-8-sig"))
    # Recent versions of OpenSSL issue only version 3, so this changes the field itself.
    der = ssl.PEM_cert_to_DER_cert(pem)
    old = der.replace(bytes.fromhex("a003020102"), bytes.fromhex("a003020100"), 1)
    (site.folder / "old.crt").write_text(ssl.DER_cert_to_PEM_cert(old))
    issue = "openssl req -x509 -key hub.pem -subj /CN=other -out other.crt"
    site.start("openssl", issue.split()).succeed()
    errors = {
        Nginx(site, dead).urls()[0]: "the ingress cannot reach the hub",
        Nginx(site, dead, ("hub.crt", "old.crt")).urls()[0]: "as subjectAltName",
        Nginx(site, dead, ("hub.crt", "other.crt")).urls()[0]: "add the issuer's certificate",
    }
    check_errors(site, errors, "--uplink-ca=windows.crt", *KEYS)

    for command in [
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -nodes -subj /CN=ca "
        "-keyout ca.pem -out ca.crt",
        "openssl x509 -in hub.crt -CA ca.crt -CAkey ca.pem -sha512 -clrext -out signed.crt",
    ]:
        site.start("openssl", command.split()).succeed()
    errors = {Nginx(site, dead, ("hub.crt", "signed.crt")).urls()[0]: "an unsupported signature"}
    check_errors(site, errors, "--uplink-ca=ca.crt", *KEYS)


def test_each_failure_at_an_ingress_names_its_remedy(site: Site) -> None:
    (hub,), keyless = site.hub(1), Node(site, "keyless")
    plain = Nginx(site, [hub.address], ("proxy_set_header Upgrade $http_upgrade;", ""))
    expire = "openssl x509 -in hub.crt -signkey hub.pem -days -1 -out expired.crt"
    site.start("openssl", expire.split()).succeed()
    expired = Nginx(site, [hub.address], ("hub.crt", "expired.crt"))
    with serving(answer('401 Unauthorized\r\nWWW-Authenticate: Basic realm="zmesh"')) as old:
        nginx = Nginx(site, [old, keyless.address, f"127.0.0.1:{site.new_port('')}"])
        urls = nginx.urls()
        errors = {
            urls[0]: "the hub is too old",
            urls[1]: "give the hub a key",
            urls[2]: "the ingress cannot reach the hub",
            f"wss://localhost:{nginx.port}/metrics": "does not know this path",
            plain.urls()[0]: "the ingress does not upgrade",
            expired.urls()[0]: "correct the clock",
            nginx.urls("127.0.0.1")[0]: "is for another name",
            f"wss://{hub.address}": "HTTPS port",
            f"127.0.0.1:{plain.port}": "the wss:// URL of its ingress",
        }
        check_errors(site, errors, CA, *KEYS)
    proxy = Tinyproxy(site, [plain.port])
    check_errors(site, {plain.urls()[0]: "If the proxy inspects TLS"}, CA, *proxy.flags, *KEYS)
    check_errors(site, {urls[0]: "unknown issuer: set uplink-ca"}, *KEYS)


def test_an_edge_trusts_the_systems_roots_and_ignores_proxy_variables(site: Site) -> None:
    (hub,) = site.hub(1, "--tls-cert=hub.crt", "--tls-key=hub.pem")
    dead = f"http://127.0.0.1:{site.new_port('')}"
    proxies = [f"{it}={dead}" for it in ["HTTPS_PROXY", "https_proxy", "http_proxy", "ALL_PROXY"]]
    uplink = f"--uplink=wss://localhost:{port_of(hub.address)}"
    edge = Node(site, "edge", uplink, *KEYS, enter=["env", "SSL_CERT_FILE=hub.crt", *proxies])
    edge.wait("online")
    (site.folder / "clients/shop.key").unlink()
    hub.process.popen.send_signal(signal.SIGHUP)
    until(lambda: "include uplink-key" in edge.process.errors())


def test_wrong_settings_are_refused_without_their_password(site: Site) -> None:
    proxy, url = f"--uplink-proxy=http://shop:{PASSWORD}@localhost:1", "wss://localhost:1"
    init, node = ["init", "--edge=new", "--hub-key=hub.key"], ["node", "--port=0"]
    for arguments, remedy in [
        ([*node, proxy], "uplink-proxy-password-file"),
        ([*init, proxy, url], "uplink-proxy-password-file"),
        ([*init, "--uplink-proxy=http://shop@localhost:1", url], "needs a password"),
        ([*init, f"wss://shop:{PASSWORD}@localhost:1"], "takes no user"),
        ([*init, "--uplink-ca=password", url], "openssl x509 -inform der"),
        ([*init, url + "/zmesh-uplink/{1,2,3}"], "write out the URL"),
        ([*node, f"--uplink={url}/?token={PASSWORD}"], "takes no user"),
        ([*node, "--uplink=https://localhost:1"], "wss://HOST/PATH"),
        ([*node, f"--uplink={url}"], "set uplink-server-key"),
    ]:
        process = site.start("refused", [site.zmesh, *arguments])
        assert process.wait() != 0
        assert remedy in process.errors() and PASSWORD not in process.errors()


def test_only_an_uplink_with_the_right_key_gets_in(site: Site) -> None:
    (hub,) = site.hub(1)
    nginx, tls = Nginx(site, [hub.address]), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(site.folder / "hub.crt")
    logins: list[dict[str, object]] = [{}, {"plain_username": b"work:a", "plain_password": b"-"}]
    server = {"curve_serverkey": load_certificate(site.folder / "hub.key")[0]}
    for public, secret in [zmq.curve_keypair(), load_certificate(site.folder / "shop.key_secret")]:
        logins.append({**server, "curve_publickey": public, "curve_secretkey": secret})
    with serving(lambda client: relay(client, nginx.port, tls)) as address:
        attempts = []
        for kind, login in ((kind, login) for kind in TYPES for login in logins):
            client = site.context.socket(getattr(zmq, kind))
            for option, value in {**login, "reconnect_ivl": -1}.items():
                setattr(client, option, value)
            events = zmq.EVENT_HANDSHAKE_SUCCEEDED | zmq.EVENT_DISCONNECTED
            attempts.append((client, client.get_monitor_socket(events), (kind, login)))
            client.connect(f"tcp://{address}")
        for keys in [[], ["--uplink-server-key=hub.key"]]:
            stranger = Node(site, "stranger", f"--uplink={address}", *keys)
            until(lambda: "the uplink is" in stranger.process.errors())  # noqa: B023
            assert connections(stranger) == 0, keys
        for client, monitor, case in attempts:
            assert monitor.poll(TIMEOUT * 1000), case
            assert recv_monitor_message(monitor)["event"] == zmq.EVENT_DISCONNECTED, case
            client.disable_monitor()
        Node(site, "shop", f"--uplink={address}", *KEYS).wait("online")
    for path in ["/zmesh-uplink/1", "/sub/../%7Amesh-uplink/1"]:
        assert status(port_of(hub.address), path, "ZWS2.0/NULL") == 426


def test_a_node_refuses_the_upgrade_while_it_joins_or_leaves(site: Site) -> None:
    port, key = site.new_port(""), "--key=hub.key_secret"
    flags = [f"--port={port}", "--gossip-port=0", "--link-port=0", "--join-timeout=10m", key]
    site.start("joining", [site.node, "node", f"--seed=127.0.0.1:{site.new_port('')}", *flags])
    assert until(lambda: status(port, "/zmesh-uplink"), 0.02) == 503
    assert status(port, "/sub", "ZWS2.0") == 401
    (hub,) = site.hub(1)
    assert status(port_of(hub.address), "/zmesh-uplink") == 101
    # An unfinished job holds the drain up.
    hub.socket().ask("$zmesh.push 1 jobs task")
    worker = hub.socket()
    worker.ask("$zmesh.work jobs 1")
    hub.process.popen.terminate()
    until(lambda: status(port_of(hub.address), "/zmesh-uplink") == 503, 0.02)
