#!/usr/bin/env python3
"""Writes the licenses of all crates in the program into one file, for its packages.

usage: third-party-licenses.py FILE

The usual tools read only a crate's own license, and so miss the C++ sources of libzmq.
"""

import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LICENSE = re.compile(r"(licen[cs]e|copying|copyright|notice)(?!.*\.rs$)", re.IGNORECASE)
TARGETS = ["x86_64-unknown-linux-gnu", "aarch64-apple-darwin", "x86_64-pc-windows-msvc"]


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked"], cwd=ROOT, encoding="utf-8")


def used_crates() -> set[str]:
    """Names such as `zmq v0.10.0`. Build dependencies count, because libzmq is one."""
    targets = [f"--target={it}" for it in TARGETS]
    tree = cargo("tree", "--package=zmesh", "--edges=normal,build", "--prefix=none", *targets)
    return {" ".join(line.split()[:2]) for line in tree.splitlines()}


def license_texts(folder: Path) -> set[str]:
    files = (it for it in folder.rglob("*") if LICENSE.match(it.name) and it.is_file())
    return {it.read_text("utf-8", "replace").strip() for it in files}


def main() -> None:
    used = used_crates()
    platforms = [f"--filter-platform={it}" for it in TARGETS]
    crates_of_text: dict[str, list[str]] = defaultdict(list)
    for crate in json.loads(cargo("metadata", "--format-version=1", *platforms))["packages"]:
        name = f"{crate['name']} v{crate['version']}"
        if name in used and crate["source"]:
            texts = license_texts(Path(crate["manifest_path"]).parent)
            for text in texts or [f"The crate has no license file. See {crate['repository']}."]:
                crates_of_text[text].append(f"{name} ({crate['license']})")
    sections = (["=" * 80, *crates, "", text, ""] for text, crates in crates_of_text.items())
    Path(sys.argv[1]).write_text("\n".join(sorted(map("\n".join, sections))), "utf-8")


main()
