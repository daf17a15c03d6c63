"""Every job of the CI scripts is run, and every test is selected by a job."""

import re

import pytest
import yaml

from tests.shape.ci_jobs import Case, collect, selection_of_make, selections_of_script
from tests.shape.source import ROOT


@pytest.fixture(scope="module")
def cases(tmp_path_factory):
    return collect(tmp_path_factory.mktemp("cases"))


@pytest.fixture(scope="module")
def jobs():
    return selections_of_script(".ci/run") + selections_of_script(".ci/nightly")


@pytest.mark.parametrize(
    ("script", "workflow", "variable"),
    [(".ci/run", "test.yml", "step"), (".ci/nightly", "nightly.yml", "part")],
)
def test_the_workflow_and_the_default_run_every_job(script, workflow, variable):
    text = (ROOT / script).read_text(encoding="utf-8")
    names = re.findall(r"^    ([\w-]+)\)$", text, re.MULTILINE)
    (default,) = re.findall(r"\$\{\*:-(.+)\}", text)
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


def test_a_nightly_test_needs_a_job_that_names_its_path(jobs):
    for folder, is_selected in (("leaks", True), ("leaks_too", False), ("sdk", False)):
        case = Case(f"tests/{folder}/test_it.py::test_it", ["slow", "nightly"], [])
        assert any(case in job for job in jobs) == is_selected


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_some_job_selects_every_test(cases, jobs):
    assert cases
    assert [case.id for case in cases if not any(case in job for job in jobs)] == []


@pytest.mark.slow
@pytest.mark.timeout(600)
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
