"""The nodes that users start for their own tests."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from lab import ROOT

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
