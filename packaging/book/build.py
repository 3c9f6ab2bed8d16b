"""Builds the manual as a book with search, and checks its links.

usage: build.py ZMESH MDBOOK FOLDER

The table of contents follows the index pages of the manual. The reference of the commands is the
help of the program ZMESH.
"""

import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

HERE = Path(__file__).resolve().parent
FOR_DEVELOPERS = {
    "ARCHITECTURE.md": "Architecture",
    "CONTRIBUTING.md": "Contributing",
    "chaos-tests/clients/README.md": "Trials with real programs",
}
EXAMPLES = {"examples/README.md": "Examples", "packaging/go/README.md": "The Go module"}
COPIED = ["README.md", "CHANGELOG.md", "LICENSE-MIT", "LICENSE-APACHE", "docs"]
COMMANDS = "commands.md"
LINK = re.compile(r"\[([^]]+)\]\(([^)#]+\.md)\)")


def help_of(zmesh: Path, words: list[str]) -> str:
    # The help shows the values of environment variables, which may be secrets.
    return subprocess.check_output([zmesh, *words, "--help"], env={}, text=True)


def subcommands(text: str, is_top: bool) -> Iterator[str]:
    """The commands that a help text lists. Only the top one has them under several headings."""
    for section in text.split("\n\n"):
        heading, _, lines = section.partition("\n")
        if heading == "Options:":
            return
        if heading in ("Commands:", "Actions:") or (is_top and heading.endswith(":")):
            names = re.findall(r"^  ([a-z-]+) ", lines, re.MULTILINE)
            yield from (name for name in names if name != "help")


def command_sections(zmesh: Path, words: list[str]) -> Iterator[str]:
    text = help_of(zmesh, words)
    level = "#" * max(2, len(words) + 1)
    yield f"{level} {' '.join(['zmesh', *words])}\n\n```text\n{text}```\n"
    for name in subcommands(text, is_top=not words):
        yield from command_sections(zmesh, [*words, name])


def command_reference(zmesh: Path) -> str:
    title = "# All commands\n\nThis page is generated from the program's `--help`.\n"
    return "\n".join([title, *command_sections(zmesh, [])])


def chapters(source: Path, index: str, indent: str) -> Iterator[str]:
    """The entries for the table in an index page. A bold row begins a part of the book."""
    page = source / index
    for row in re.findall(r"^\|.*", page.read_text("utf-8"), re.MULTILINE):
        if (part := re.match(r"\| \*\*(.+)\*\*", row)) and not indent:
            yield f"\n# {part[1]}\n"
        for text, link in LINK.findall(row):
            path = (page.parent / link).resolve().relative_to(source)
            yield f"{indent}- [{text[0].upper()}{text[1:]}]({path})"


def summary(source: Path) -> str:
    lines = ["[zmesh](README.md)", "[The manual](docs/README.md)"]
    lines += chapters(source, "docs/README.md", "")
    lines.append(f"- [All commands]({COMMANDS})")
    lines += [f"- [{title}]({path})" for path, title in EXAMPLES.items()]
    lines += ["\n# Develop\n", "- [Design](docs/design/README.md)"]
    lines += chapters(source, "docs/design/README.md", "  ")
    lines += [f"- [{title}]({path})" for path, title in FOR_DEVELOPERS.items()]
    return "\n".join(lines) + "\n"


class Page(HTMLParser):
    """The anchors and the links of an HTML file."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors = {""}
        self.links: list[str] = []
        self.feed(path.read_text("utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src"):
                self.links.append(value)


def dead_links(book: Path) -> Iterator[str]:
    pages = {path: Page(path) for path in book.rglob("*.html")}
    for path, page in pages.items():
        for link in page.links:
            url = urlsplit(link)
            if url.scheme or url.path.startswith("/"):
                continue
            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            lacks_anchor = target in pages and unquote(url.fragment) not in pages[target].anchors
            if not target.is_file() or lacks_anchor:
                yield f"{path.relative_to(book)}: {link}"


def main() -> None:
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    zmesh, mdbook, book = (Path(it).resolve() for it in sys.argv[1:])

    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder).resolve() / "src"
        copied = [*COPIED, *EXAMPLES, *FOR_DEVELOPERS]
        subprocess.run([HERE.parent / "copy-docs", source, *copied], check=True)
        (source / COMMANDS).write_text(command_reference(zmesh), "utf-8")
        (source / "SUMMARY.md").write_text(summary(source), "utf-8")
        shutil.copy(HERE / "book.toml", folder)
        subprocess.run([mdbook, "build", folder, "--dest-dir", book], check=True)

    if dead := sorted(dead_links(book)):
        sys.exit("\n".join(["book: these links lead nowhere; correct them in the pages:", *dead]))
    print(f"book: open {book / 'index.html'}")


if __name__ == "__main__":
    main()
