"""Repeating a primitive of the TypeScript client must not make its process grow.

The exercises are in `sdk/typescript/test/primitives.ts`.
"""

from __future__ import annotations

import pytest

from coordinator_sdk.testing._embedded import temporary_directory
from tests.leaks.batches import SIZES
from tests.support import production
from tests.support.nodejs import run_client_tests

pytestmark = pytest.mark.process


@pytest.mark.parametrize("repeats", SIZES)
def test_a_second_batch_adds_no_objects(repeats: int) -> None:
    variables = {**production.environment(), "TEST_REPEATS": str(repeats)}
    seconds = (
        repeats // 2 + 150
    )  # This is below the test's own timeout, which would lose the output.
    with (
        temporary_directory(in_memory=True) as folder,
        production.ProductionCluster(folder, 1) as cluster,
    ):
        run_client_tests(
            ["leaks"], cluster.members, variables, test_seconds=seconds, run_seconds=seconds + 10
        )
