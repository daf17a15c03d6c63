"""Generate `sync.pyi`, the stub of the synchronous client for editors and type checkers.

That client's methods are derived from the asynchronous client at run time, which no editor can
follow. This writes them out, with arguments and docstrings: ``python -m tools.sync_types``.

For example, ``reply = blocking(signals.Question.reply)`` in a synchronous class becomes
``def reply(self, ...) -> None`` with the docstring of the asynchronous method.

`Stub` inspects each public class of the synchronous client, and writes three kinds of members:

- Methods and properties, from their signatures. Annotations are copied as source text.
- `Attribute` descriptors, as properties. Their docstrings come from the *asynchronous class*,
  which is the class of the same name in the asynchronous client.
- Parts of the client, such as ``client.locks``, as annotated attributes.

Meanwhile it collects the imports and type variables that the annotations need, for the top of the
file. Finally, ruff sorts the imports and formats the text.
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
    cls.__module__
    for cls in (sync.Client, sync.Consumer, sync.LiveConfig, sync.Question, sync.TopicReader)
}
"""The modules that define the synchronous client's classes."""
HEAD = '"""The client without ``await``, as editors see it; written by `make fix`."""\n'
DUNDERS = {"__enter__", "__iter__", "__next__", "__getitem__", "__bool__", "__call__"}
"""The special methods that users need. Not ``__init__``: most objects come from methods."""
IDENTIFIER = re.compile(r"(?<![\w.'\"])[A-Za-z_]\w*")
"""A name in a signature, unless it follows a dot or begins a string."""
ATTRIBUTE_ENTRY = re.compile(r"^    (\w+): (.*(?:\n {8}.*)*)", re.MULTILINE)
"""One ``name: text`` of a docstring's "Attributes" section, with its continuation lines."""
ONLY_FOR_TASKS = re.compile("asynchronous|cancell?ed", re.IGNORECASE)
"""Words that reveal a docstring which describes only the asynchronous client."""
TRUE_FOR_THREADS = re.compile(
    "cannot be cancelled|task is canceled|published or cancelled|an asynchronous one in"
)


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
        classes: list[type] = [cls for cls in vars(sync).values() if inspect.isclass(cls)]
        own = [cls for cls in classes if cls.__module__ in CLASS_MODULES]
        self._classes = [Signal, *(cls for cls in own if not cls.__name__.startswith("_"))]
        self._names = {cls.__name__ for cls in self._classes}
        self._imports: set[str] = set()
        self._variables: dict[str, None] = {}
        """The declarations of type variables, as an ordered set."""

    def text(self) -> str:
        """Return the whole file, before it is formatted."""
        tree = ast.parse(SOURCE.read_text(encoding="utf-8"))
        bodies = {node.name: node for node in tree.body if isinstance(node, ast.ClassDef)}
        classes = [self._class_text(cls, bodies.get(cls.__name__)) for cls in self._classes]
        public = f"__all__ = {sync.__all__!r}"
        text = "\n".join([HEAD, *sorted(self._imports), public, *self._variables, *classes])
        return text.replace("from coordinator_sdk.", "from .")

    def _class_text(self, cls: type, body: ast.ClassDef | None) -> str:
        """Write out a class, including the members of its private bases."""
        bases = self._public_bases(cls)
        inherited = {name for base in bases.values() for name in dir(base)}
        members = [docstring(cls.__doc__), *self._parts(cls, body)]
        for name in dir(cls):
            member = inspect.getattr_static(cls, name)
            if name in inherited and name not in vars(cls):
                continue
            if inspect.isclass(member):  # A part of the client, which `_parts` has written.
                continue
            if name == "__exit__":
                members.append("def __exit__(self, *exc: object) -> None: ...")
            elif name in DUNDERS or not name.startswith("_"):
                members.append(self._member_text(cls, name, member))
            elif name == "__init__" and cls is sync.Client:
                members.append(self._member_text(cls, name, member))
        return f"class {cls.__name__}({', '.join(bases)}):\n" + indented("\n".join(members))

    def _public_bases(self, cls: type) -> dict[str, type]:
        """Return the bases that the stub names, by their source text."""
        bases = {base.__name__: base for base in cls.__bases__ if base.__name__ in self._names}
        if issubclass(cls, dict):
            bases = {type_text(base): dict for base in vars(cls)["__orig_bases__"]}
        if variables := getattr(cls, "__parameters__", ()):
            bases[f"Generic[{', '.join(map(self._declare_variable, variables))}]"] = object
            self._imports.add("from typing import Generic")
        return bases

    def _parts(self, cls: type, body: ast.ClassDef | None) -> Iterator[str]:
        """Write out the attributes that hold other wrappers, such as ``client.locks``.

        Each is either declared as ``name = Class`` in the class, or created in a method. The
        latter exist only on instances, so they are read from the source ``body``.
        """
        docs = attribute_docs(async_class_of(cls))
        for part, member in vars(cls).items():
            if inspect.isclass(member):
                yield f"{part}: {member.__name__}\n{docstring(docs.get(part))}"
        for node in ast.walk(body) if body else ():
            match node:  # self.<name> = <class_name>(...)
                case ast.Assign(
                    [ast.Attribute(ast.Name("self"), name)], ast.Call(ast.Name(class_name))
                ):
                    if not name.startswith("_"):
                        yield f"{name}: {class_name}\n{docstring(docs.get(name))}"

    def _member_text(self, cls: type, name: str, member: Any) -> str:
        """Write out a method or a property."""
        async_class = async_class_of(cls)
        if isinstance(member, Attribute):
            same = getattr(async_class, name, None)
            text = (
                same.__doc__
                if isinstance(same, property)
                else attribute_docs(async_class).get(name)
            )
            module, signature = sync, f"(self) -> {type_text(member._kind)}"
            self._import(member._kind)
        else:
            function: Callable[..., Any] = getattr(member, "fget", member)
            module, text = sys.modules[inspect.unwrap(function).__module__], function.__doc__
            signature = signature_of(function)
        signature = self._specialized(signature, type_arguments(async_class) | type_arguments(cls))
        signature = self._with_imports(cls, module, signature)
        decorator = "@property\n" if isinstance(member, Attribute | property) else ""
        return f"{decorator}def {name}{signature}:\n{indented(docstring(text))}"

    def _specialized(self, signature: str, arguments: dict[str, Any]) -> str:
        """Replace the type variables of generic bases, such as ``InfoT`` by ``LockInfo``."""
        for variable, argument in arguments.items():
            if re.search(rf"\b{variable}\b", signature):
                signature = re.sub(rf"\b{variable}\b", type_text(argument), signature)
                self._import(argument)
        return signature

    def _import(self, annotation: Any) -> None:
        """Import a type, and those that it is made of."""
        for part in get_args(annotation):
            self._import(part)
        if isinstance(annotation, type) and annotation.__name__ not in self._names | set(
            vars(builtins)
        ):
            self._imports.add(f"from {annotation.__module__} import {annotation.__name__}")

    def _with_imports(self, cls: type, module: ModuleType, signature: str) -> str:
        """Add the imports that a signature from ``module`` needs, and return it for the stub."""
        imports = imports_of(module)
        for name in set(IDENTIFIER.findall(signature)) - self._names:
            variable = vars(module).get(name)
            if name in imports:
                self._imports.add(imports[name])
            elif hasattr(builtins, name):
                if hasattr(cls, name):  # a method `list` hides the type of that name
                    signature = re.sub(rf"(?<![\w.]){name}(?=\[)", f"builtins.{name}", signature)
                    self._imports.add("import builtins")
            elif isinstance(variable, TypeVar):
                self._declare_variable(variable)
                if isinstance(variable.__bound__, ForwardRef):
                    self._with_imports(cls, module, variable.__bound__.__forward_arg__)
            elif variable is not None:
                self._imports.add(f"from {module.__name__} import {name}")
        return signature

    def _declare_variable(self, variable: TypeVar) -> str:
        """Add the declaration of a type variable, and return its name."""
        name, bound = variable.__name__, variable.__bound__
        bounded = ""
        if isinstance(bound, ForwardRef):
            bounded = f", bound={bound.__forward_arg__}"
        elif bound is not None:
            bounded = f", bound={type_text(bound)}"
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


def async_class_of(cls: type) -> type | None:
    """Return the class of the same name, from the SDK modules that the wrappers import."""
    modules = [
        module
        for home in sorted(CLASS_MODULES)
        for module in vars(sys.modules[home]).values()
        if inspect.ismodule(module) and module.__name__.startswith(f"{sync.__package__}.")
    ]
    namesakes = (vars(module).get(cls.__name__) for module in modules)
    return next(filter(inspect.isclass, namesakes), None)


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
            arguments |= {name: arg for name, arg in given.items() if type(arg) is not TypeVar}
    return arguments


def attribute_docs(owner: type | None) -> dict[str, str]:
    """Return what the docstrings of a class and its bases say of their attributes."""
    docs: dict[str, str] = {}
    for base in owner.__mro__ if owner else ():
        _, _, section = inspect.cleandoc(vars(base).get("__doc__") or "").partition("Attributes:\n")
        for name, text in ATTRIBUTE_ENTRY.findall(section):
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


def type_text(annotation: Any) -> str:
    """Return a type as source text."""
    if isinstance(annotation, type) and not get_args(annotation):
        return annotation.__name__
    return re.sub(r"\b(\w+\.)+(?=\w)", "", repr(annotation))


def docstring(text: str | None) -> str:
    """Return a text as a docstring, or ``...`` if it is empty."""
    if not text:
        return "..."
    text = inspect.cleandoc(text)
    if word := ONLY_FOR_TASKS.search(TRUE_FOR_THREADS.sub("", " ".join(text.split()))):
        raise ValueError(f"{word[0]!r} is not true of threads; write this text by hand:\n{text}")
    prefix = "r" if "\\" in text else ""
    end = "\n" if "\n" in text else ""
    return f'{prefix}"""{text}{end}"""'


def indented(text: str) -> str:
    """Indent a text by one level."""
    return textwrap.indent(text, "    ")


if __name__ == "__main__":
    STUB.write_text(render(), encoding="utf-8")
