"""Each test has a lab of its own."""

from collections.abc import Iterator

import pytest
from lab import Lab


@pytest.fixture
def lab() -> Iterator[Lab]:
    with Lab.of_test() as lab:
        yield lab
