"""The nodes that users start for their own tests."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from lab import ROOT

import pyzmesh
from pyzmesh.testing import Mesh


def block(language: str) -> str:
    return (ROOT / "docs/testing.md").read_text().split(f"```{language}\n")[1].split("```")[0]


def test_the_tests_of_the_manual_run(tmp_path: Path) -> None:
    (tmp_path / "test_stock.py").write_text(block("python"))
    variables = {**os.environ, "PYTHONPATH": str(ROOT / "packaging/python/src")}
    subprocess.run([sys.executable, "-Bm", "pytest"], cwd=tmp_path, env=variables, check=True)
    assert (ROOT / "chaos-tests/tests/client/manual.rs").read_text().endswith(block("rust"))


def test_nodes_ignore_the_environment_and_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ZMESH_KEY", "missing")
    with Mesh(2) as mesh:
        mesh.nodes[0].stop()
    assert [it.process.poll() for it in mesh.nodes] == [0, -9]


def test_a_failed_start_names_its_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(RuntimeError, match="see its log"):
        Mesh(1, "--no-such-flag")
    monkeypatch.setenv("TEST_ZMESH", "missing")
    with pytest.raises(FileNotFoundError, match="TEST_ZMESH"):
        Mesh()


@pytest.mark.parametrize("option", ["disks", "init"])
def test_a_node_restarts_with_its_address_and_its_disk(option: str) -> None:
    with Mesh(1, "--topic=S.=keep=1", **{option: True}) as mesh, mesh.client() as client:
        client.publish("S.1", "kept")
        mesh.nodes[0].restart()
        assert mesh.nodes[0].address == mesh.addresses
        assert client.value("S.1") == [b"kept"]


def test_a_program_reaches_the_nodes_of_init_by_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    with Mesh(2, init=True) as mesh:
        monkeypatch.setenv("ZMESH_NODE", mesh.addresses)
        monkeypatch.setenv("ZMESH_SERVER_KEY", mesh.server_key)
        with pyzmesh.Client() as client:
            client.push("jobs")
