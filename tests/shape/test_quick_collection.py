"""A session avoids importing only those files that cannot have a selected test."""

from unittest.mock import Mock

import pytest

from tests.support.quick_collection import QUICK, pytest_ignore_collect


def is_ignored(folder, source, markexpr=QUICK, name="test_example.py"):
    path = folder / name
    path.write_text(source)
    return pytest_ignore_collect(path, Mock(getoption={"markexpr": markexpr}.get))


@pytest.mark.parametrize(
    "source",
    [
        "pytestmark = pytest.mark.slow\n",
        "import pytest\n\npytestmark = [pytest.mark.timeout(9), pytest.mark.medium]\n",
        "pytestmark = [\n    pytest.mark.process,\n    pytest.mark.slow,\n]\n",
    ],
)
def test_a_file_that_is_marked_as_a_whole_is_ignored_only_by_make_test(tmp_path, source):
    assert is_ignored(tmp_path, source)
    assert is_ignored(tmp_path, source, markexpr="not slow") is None
    assert is_ignored(tmp_path, source, markexpr="") is None
    assert is_ignored(tmp_path, source, name="helpers.py") is None


@pytest.mark.parametrize(
    "source",
    [
        "@pytest.mark.slow\ndef test_one(): ...\n",
        "pytestmark = pytest.mark.process\n\n@pytest.mark.slow\ndef test_one(): ...\n",
        "pytestmark = [pytest.mark.process]\n\nSLOW = [pytest.mark.slow]\n",
        "pytestmark = pytest.mark.process  # This does not need pytest.mark.slow.\n",
        "class TestOne:\n    pytestmark = pytest.mark.slow\n",
    ],
)
def test_a_file_that_may_have_quick_tests_is_imported(tmp_path, source):
    assert is_ignored(tmp_path, source) is None


def test_a_file_without_the_marker_is_ignored_only_if_the_marker_is_required(tmp_path):
    plain, marked = "def test_one(): ...\n", "pytestmark = pytest.mark.production\n"
    for markexpr in ("production", "production and not deferred"):
        assert is_ignored(tmp_path, plain, markexpr)
        assert is_ignored(tmp_path, marked, markexpr) is None
    for markexpr in ("not production", "production or slow", "production and not slow or medium"):
        assert is_ignored(tmp_path, plain, markexpr) is None
