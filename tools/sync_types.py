"""Generate `sync.pyi`, the stub of the synchronous client for editors and type checkers.

That client's methods are derived from the asynchronous client at run time, which no editor can
follow. This writes them out, with arguments and docstrings: ``python -m tools.sync_types``.
"""

from __future__ import annotations

import ast
import builtins
import functools
import inspect
import re
import subprocess
import sys
import textwrap
from importlib.util import resolve_name
from pathlib import Path
from typing import TYPE_CHECKING, Any, ForwardRef, Generic, TypeVar, get_args, get_origin

from coordinator_sdk import sync
from coordinator_sdk._blocking.wrappers import Attribute, Signal, without_await

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from types import ModuleType

SOURCE = Path(sync.__file__)
STUB = SOURCE.with_suffix(".pyi")
CLASS_MODULES = {
    kind.__module__ for kind in (sync.Client, sync.Consumer, sync.LiveConfig, sync.Question)
}
"""The modules that define the synchronous client's classes."""
HEAD = '"""The client without ``await``, as editors see it; written by `make fix`."""\n'
DUNDERS = {"__enter__", "__iter__", "__next__", "__getitem__", "__bool__", "__call__"}
"""The special methods that users need. Not ``__init__``: most objects come from methods."""
NAME = re.compile(r"(?<![\w.'\"])[A-Za-z_]\w*")


def render() -> str:
    """Return the formatted stub."""
    text = Stub().text()
    for command in (["check", "--fix", "--quiet", "--select=I"], ["format", "--quiet"]):
        ruff = [sys.executable, "-m", "ruff", *command, "--stdin-filename", str(STUB), "-"]
        text = subprocess.run(
            ruff, input=text, stdout=subprocess.PIPE, text=True, check=True
        ).stdout
    return text


class Stub:
    """Builds the text of the stub."""

    def __init__(self) -> None:
        classes: list[type] = [kind for kind in vars(sync).values() if inspect.isclass(kind)]
        own = [kind for kind in classes if kind.__module__ in CLASS_MODULES]
        self._classes = [Signal, *(kind for kind in own if not kind.__name__.startswith("_"))]
        self._names = {kind.__name__ for kind in self._classes}
        self._imports: set[str] = set()
        self._variables: dict[str, None] = {}

    def text(self) -> str:
        """Return the whole file, before it is formatted."""
        tree = ast.parse(SOURCE.read_text(encoding="utf-8"))
        bodies = {node.name: node for node in tree.body if isinstance(node, ast.ClassDef)}
        classes = [self._class(kind, bodies.get(kind.__name__)) for kind in self._classes]
        public = f"__all__ = {sync.__all__!r}"
        text = "\n".join([HEAD, *sorted(self._imports), public, *self._variables, *classes])
        return text.replace("from coordinator_sdk.", "from .")

    def _class(self, kind: type, body: ast.ClassDef | None) -> str:
        """Write out a class, including the members of its private bases."""
        bases = {base.__name__: base for base in kind.__bases__ if base.__name__ in self._names}
        if issubclass(kind, dict):
            bases = {named(base): dict for base in vars(kind)["__orig_bases__"]}
        if variables := getattr(kind, "__parameters__", ()):
            bases[f"Generic[{', '.join(map(self._variable, variables))}]"] = object
            self._imports.add("from typing import Generic")
        inherited = {name for base in bases.values() for name in dir(base)}
        members = [docstring(kind.__doc__), *self._assigned(kind, body)]
        for name in dir(kind):
            member = inspect.getattr_static(kind, name)
            if name in inherited and name not in vars(kind):
                continue
            if inspect.isclass(member):  # A part of the client, which `_assigned` has written.
                continue
            if name == "__exit__":
                members.append("def __exit__(self, *exc: object) -> None: ...")
            elif name in DUNDERS or not name.startswith("_"):
                members.append(self._member(kind, name, member))
            elif name == "__init__" and kind is sync.Client:
                members.append(self._member(kind, name, member))
        return f"class {kind.__name__}({', '.join(bases)}):\n" + indented("\n".join(members))

    def _assigned(self, kind: type, body: ast.ClassDef | None) -> Iterator[str]:
        """Write out the attributes that ``__init__`` makes, each of them a wrapper."""
        explained = attribute_docs(twin_of(kind))
        for part, member in vars(kind).items():
            if inspect.isclass(member):
                yield f"{part}: {member.__name__}\n{docstring(explained.get(part))}"
        for node in ast.walk(body) if body else ():
            match node:
                case ast.Assign(
                    [ast.Attribute(ast.Name("self"), name)], ast.Call(ast.Name(made_as))
                ):
                    if not name.startswith("_"):
                        yield f"{name}: {made_as}\n{docstring(explained.get(name))}"

    def _member(self, kind: type, name: str, member: Any) -> str:
        """Write out a method or a property."""
        twin = twin_of(kind)
        if isinstance(member, Attribute):
            same = getattr(twin, name, None)
            text = same.__doc__ if isinstance(same, property) else attribute_docs(twin).get(name)
            module, types = sync, f"(self) -> {named(member._kind)}"
            self._import(member._kind)
        else:
            function: Callable[..., Any] = getattr(member, "fget", member)
            module, text = sys.modules[inspect.unwrap(function).__module__], function.__doc__
            types = signature_of(function)
        for variable, argument in (type_arguments(twin) | type_arguments(kind)).items():
            if re.search(rf"\b{variable}\b", types):
                types = re.sub(rf"\b{variable}\b", named(argument), types)
                self._import(argument)
        head = "@property\n" if isinstance(member, Attribute | property) else ""
        types = self._resolved(kind, module, types)
        return f"{head}def {name}{types}:\n{indented(docstring(text))}"

    def _import(self, kind: Any) -> None:
        """Import a type, and those that it is made of."""
        for part in get_args(kind):
            self._import(part)
        if isinstance(kind, type) and kind.__name__ not in self._names | set(vars(builtins)):
            self._imports.add(f"from {kind.__module__} import {kind.__name__}")

    def _resolved(self, kind: type, module: ModuleType, types: str) -> str:
        """Import the names in a signature; return it, with shadowed builtins qualified."""
        imports = imports_of(module)
        for name in set(NAME.findall(types)) - self._names:
            variable = vars(module).get(name)
            if name in imports:
                self._imports.add(imports[name])
            elif hasattr(builtins, name):
                if hasattr(kind, name):  # a method `list` hides the type of that name
                    types = re.sub(rf"(?<![\w.]){name}(?=\[)", f"builtins.{name}", types)
                    self._imports.add("import builtins")
            elif isinstance(variable, TypeVar):
                self._variable(variable)
                if isinstance(variable.__bound__, ForwardRef):
                    self._resolved(kind, module, variable.__bound__.__forward_arg__)
            elif variable is not None:
                self._imports.add(f"from {module.__name__} import {name}")
        return types

    def _variable(self, variable: TypeVar) -> str:
        """Write out a type variable; returns its name."""
        name, bound = variable.__name__, variable.__bound__
        bound = bound.__forward_arg__ if isinstance(bound, ForwardRef) else bound and named(bound)
        bounded = f", bound={bound}" if bound else ""
        self._imports.add("from typing import TypeVar")
        self._variables[f"{name} = TypeVar({name!r}{bounded})"] = None
        return name


@functools.cache
def imports_of(module: ModuleType) -> dict[str, str]:
    """Return the statements by which a module imports each name, including type-only imports."""
    package = str(module.__package__)
    imports = {}
    for node in ast.walk(ast.parse(Path(str(module.__file__)).read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            for alias in node.names:
                imports[alias.asname or alias.name.partition(".")[0]] = f"import {alias.name}"
        elif isinstance(node, ast.ImportFrom):
            origin = resolve_name("." * node.level + (node.module or ""), package)
            for alias in node.names:
                renamed = f" as {alias.asname}" if alias.asname else ""
                imports[alias.asname or alias.name] = f"from {origin} import {alias.name}{renamed}"
    return imports


def twin_of(kind: type) -> type | None:
    """Return the asynchronous class of the same name."""
    modules = [
        module
        for home in sorted(CLASS_MODULES)
        for module in vars(sys.modules[home]).values()
        if inspect.ismodule(module) and module.__name__.startswith(f"{sync.__package__}.")
    ]
    twins = (vars(module).get(kind.__name__) for module in modules)
    return next((twin for twin in twins if inspect.isclass(twin)), None)


def type_arguments(owner: type | None) -> dict[str, Any]:
    """Return the type arguments of a class's generic bases, by variable name."""
    arguments: dict[str, Any] = {}
    for base in getattr(owner, "__orig_bases__", ()):
        origin = get_origin(base)
        if isinstance(origin, type) and origin is not Generic:
            variables = getattr(origin, "__parameters__", ())
            names = [variable.__name__ for variable in variables]
            given = dict(zip(names, get_args(base), strict=False))
            arguments |= type_arguments(origin)
            arguments |= {name: kind for name, kind in given.items() if type(kind) is not TypeVar}
    return arguments


def attribute_docs(owner: type | None) -> dict[str, str]:
    """Return what the docstrings of a class and its bases say of their attributes."""
    docs: dict[str, str] = {}
    for base in owner.__mro__ if owner else ():
        _, _, section = inspect.cleandoc(vars(base).get("__doc__") or "").partition("Attributes:\n")
        for name, text in re.findall(r"^    (\w+): (.*(?:\n {8}.*)*)", section, re.MULTILINE):
            docs.setdefault(name, without_await(textwrap.fill(" ".join(text.split()), 88)))
    return docs


class SourceText(str):
    """Text that a signature shows without quotes."""

    __slots__ = ()

    def __repr__(self) -> str:
        return str(self)


def signature_of(function: Callable[..., Any]) -> str:
    """Return the arguments and the result of a function, as written in its source."""
    signature = inspect.signature(function)
    parameters = [
        parameter.replace(annotation=SourceText(parameter.annotation))
        if parameter.annotation is not parameter.empty
        else parameter
        for parameter in signature.parameters.values()
    ]
    result = SourceText(signature.return_annotation)
    return str(signature.replace(parameters=parameters, return_annotation=result))


def named(kind: Any) -> str:
    """Return a type as source text."""
    if isinstance(kind, type) and not get_args(kind):
        return kind.__name__
    return re.sub(r"\b(\w+\.)+(?=\w)", "", repr(kind))


def docstring(text: str | None) -> str:
    """Return a text as a docstring, or ``...`` if it is empty."""
    if not text:
        return "..."
    text = inspect.cleandoc(text)
    mark, end = "r" if "\\" in text else "", "\n" if "\n" in text else ""
    return f'{mark}"""{text}{end}"""'


def indented(text: str) -> str:
    """Indent a text by one level."""
    return textwrap.indent(text, "    ")


if __name__ == "__main__":
    STUB.write_text(render(), encoding="utf-8")
