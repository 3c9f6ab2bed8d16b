"""Runs the examples of a guide, and compares their output with the page."""

import signal
from pathlib import Path

from lab import ROOT, Lab, isolate, parser

from .reader import Reader


def main() -> None:
    arguments = parser(__doc__)
    arguments.add_argument("pages", type=Path, nargs="+", help="for example, docs/tutorial.md")
    options = arguments.parse_args()
    isolate()
    # In a shell's background job, the programs would inherit that Ctrl-C is ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    lab = Lab(options)
    reader = Reader(lab)
    for page in options.pages:
        reader.follow(ROOT / page)
    lab.close(keeps_logs=False)


main()
