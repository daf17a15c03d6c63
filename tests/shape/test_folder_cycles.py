"""No folders import each other in a cycle, not even for types."""

from graphlib import CycleError, TopologicalSorter

import grimp
import pytest

from tests.shape.source import files

FOLDERS = {
    path.removeprefix("sdk/").removesuffix("/__init__.py").replace("/", ".")
    for path in files()
    if path.endswith("/__init__.py")
}


def cycle_among(imports, folders):
    """Return a cycle between sibling folders, or None; a subfolder counts as part of its parent."""
    sorter: TopologicalSorter[str] = TopologicalSorter()
    for importer, imported in imports:
        ours, theirs = importer.split("."), imported.split(".")
        for depth in range(1, min(len(ours), len(theirs)) + 1):
            pair = ".".join(ours[:depth]), ".".join(theirs[:depth])
            if pair[0] != pair[1]:
                if folders.issuperset(pair):
                    sorter.add(*pair)
                break
    try:
        sorter.prepare()
    except CycleError as error:
        return error.args[1]
    return None


@pytest.mark.parametrize("package", ["coordinator", "coordinator_sdk"])
def test_folders_form_no_cycle(package):
    """Imports under ``TYPE_CHECKING`` and inside functions count too."""
    graph = grimp.build_graph(package, cache_dir=None)
    imports = [
        (module, imported)
        for module in graph.modules
        for imported in graph.find_modules_directly_imported_by(module)
    ]
    assert cycle_among(imports, FOLDERS) is None


def test_a_cycle_through_a_subfolder_is_found():
    """Three folders that import each other in a ring are a cycle; two of the imports are none."""
    folders = {"p", "p.a", "p.b", "p.b.inner", "p.c"}
    ring = [("p.a.x", "p.b.inner.y"), ("p.b.z", "p.c"), ("p.c.x", "p.a.y")]
    assert set(cycle_among(ring, folders)) == {"p.a", "p.b", "p.c"}
    assert cycle_among(ring[:2], folders) is None
