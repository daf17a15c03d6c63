"""Every job of the CI scripts is run, and every test is in a tier."""

import re

import pytest
import yaml

from tests.shape.ci_jobs import Case, collect, selection_of_make, selections_of_script
from tests.shape.source import ROOT
from tests.support import tiers
from tests.support.quick_collection import mentions_production

pytestmark = pytest.mark.timeout(600)  # The first test that needs it imports every test file.


@pytest.fixture(scope="module")
def cases(tmp_path_factory):
    return collect(tmp_path_factory.mktemp("cases"))


@pytest.fixture(scope="module")
def steps():
    return selections_of_script(".ci/run")


@pytest.fixture(scope="module")
def jobs(steps):
    return steps + selections_of_script(".ci/nightly")


def is_selected(case, jobs):
    return any(case in job for job in jobs)


@pytest.mark.parametrize(
    ("script", "workflow", "variable"),
    [(".ci/run", "test.yml", "step"), (".ci/nightly", "nightly.yml", "part")],
)
def test_the_workflow_and_the_default_run_every_job(script, workflow, variable):
    text = (ROOT / script).read_text(encoding="utf-8")
    names = re.findall(r"^    ([\w-]+)\)$", text, re.MULTILINE)
    (default,) = re.findall(r'(?:\$\{\*:-|^parts=")([^}"]+)', text, re.MULTILINE)
    assert default.split() == names

    definition = yaml.safe_load((ROOT / ".github/workflows" / workflow).read_bytes())
    in_workflow = [
        name
        for job in definition["jobs"].values()
        if job["steps"][-1]["run"].endswith(f"{script} ${{{{ matrix.{variable} }}}}")
        for name in job["strategy"]["matrix"][variable]
    ]
    assert sorted(in_workflow) == sorted(names)


def test_jobs_name_only_paths_that_exist(jobs):
    assert [path for job in jobs for path in job.paths if not (ROOT / path).exists()] == []


def test_workflows_name_only_tests_that_exist():
    texts = [file.read_text() for file in (ROOT / ".github/workflows").iterdir()]
    paths = re.findall(r"\btests/[\w/.]+", "\n".join(texts))
    assert paths
    assert [path for path in paths if not (ROOT / path).exists()] == []


def test_a_nightly_test_needs_a_job_that_names_its_path(jobs):
    for folder, is_named in (("leaks", True), ("leaks_too", False), ("sdk", False)):
        case = Case(f"tests/{folder}/test_it.py::test_it", ["slow", "nightly", "deferred"], [])
        assert is_selected(case, jobs) == is_named


def test_some_job_selects_every_test(cases, jobs):
    assert cases
    assert [case.id for case in cases if not is_selected(case, jobs)] == []


def test_some_job_gives_every_production_test_the_profile(cases, jobs):
    with_profile = [job for job in jobs if job.has_profile]
    marked = [case for case in cases if "production" in case.markers]
    assert marked
    assert [case.id for case in marked if not is_selected(case, with_profile)] == []
    files = {case.id.partition("::")[0] for case in marked}
    assert [file for file in files if not mentions_production(ROOT / file)] == []


def test_ci_runs_exactly_the_tests_that_are_not_deferred(cases, steps):
    wrong = [case for case in cases if is_selected(case, steps) == ("deferred" in case.markers)]
    assert [case.id for case in wrong] == []


def test_only_slow_tests_are_deferred_and_none_of_a_guarantee_or_threat(cases):
    deferred = [case for case in cases if "deferred" in case.markers]
    assert [case.id for case in deferred if "slow" not in case.markers] == []
    unrepeated = [case for case in deferred if "variant" not in case.markers]
    assert [case.id for case in unrepeated if {"guarantee", "threat"} & set(case.markers)] == []
    assert all("deferred" in case.markers for case in cases if "nightly" in case.markers)


def test_each_entry_of_the_sample_names_a_slow_test(cases):
    """A renamed test would otherwise leave CI unnoticed."""
    slow = [case.id for case in cases if "slow" in case.markers and "nightly" not in case.markers]
    unused = [
        entry for entry in tiers.sample() if not any(tiers.is_named(each, entry) for each in slow)
    ]
    assert unused == []


def test_make_test_covers_the_main_guarantees_and_synced_commits(cases):
    page = (ROOT / "docs/guarantees.md").read_text(encoding="utf-8")
    titles = re.findall(r"^### (.+)", page.split("\n## ")[1], re.MULTILINE)
    main = {title.lower().replace(" ", "-") for title in titles}
    assert len(main) == 10

    selection = selection_of_make("test")
    assert main - {name for case in cases if case in selection for name in case.guarantees} == set()

    syncing = [case for case in cases if re.match(r"tests/storage/.+::\w*_sync", case.id)]
    assert syncing
    assert [case.id for case in syncing if case not in selection] == []
