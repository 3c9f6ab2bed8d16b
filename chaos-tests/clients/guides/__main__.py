"""Runs the examples of a guide, and compares their output with the page."""

import signal
from pathlib import Path

from lab import ROOT, Lab, isolate, parser

from .reader import Reader


def main() -> None:
    arguments = parser(__doc__)
    arguments.add_argument("page", type=Path, help="for example, docs/tutorial.md")
    options = arguments.parse_args()
    isolate()
    # In a shell's background job, the programs would inherit that Ctrl-C is ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    lab = Lab(options)
    Reader(lab).follow(ROOT / options.page)
    lab.close(keeps_logs=False)


main()
