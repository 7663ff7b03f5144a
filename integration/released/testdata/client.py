"""Prints the public API of the client for Python, a line for each thing: client.py PACKAGE_DIR.

It reads the source, so the text does not depend on the version of Python.
"""

import ast
import copy
import sys
from pathlib import Path

# Users get these from the client, and never make them.
RETURNED = {"Transaction", "Executed", "Result", "AsyncTransaction", "Lock", "django.Atomic"}


def text(node):
    return "untyped" if node is None else ast.unparse(node)


def is_public(name):
    return not name.startswith("_") or name.endswith("__")


def function(name, node):
    a = node.args
    kind = " ".join([*(d for d in map(text, node.decorator_list) if d != "overload"), type(node).__name__])
    print(f"{name} = {kind}, returns {text(node.returns)}")
    positional = a.posonlyargs + a.args
    defaults = [None] * (len(positional) - len(a.defaults)) + a.defaults
    required = []
    for i, (arg, default) in enumerate(zip(positional + a.kwonlyargs, defaults + a.kw_defaults)):
        print(f"{name}({arg.arg}) = {text(arg.annotation)}")
        if i < len(positional):
            print(f"{name}({arg.arg}) position = {i}{', only' if arg in a.posonlyargs else ''}")
        if default is None:
            required.append(arg.arg)
        else:
            print(f"{name}({arg.arg}) default = {text(default)}")
    for stars, arg in ("*", a.vararg), ("**", a.kwarg):
        if arg:
            print(f"{name}({stars}) = {text(arg.annotation)}")
    print(f"{name} requires = ({', '.join(required)})")


def members(name, node):
    print(f"{name} = {' '.join([*map(text, node.decorator_list), 'class'])}")
    for base in node.bases:
        print(f"{name} extends {text(base)} = yes")
    fields = [m for m in node.body if isinstance(m, ast.AnnAssign) and is_public(m.target.id)]
    for m in fields:
        print(f"{name}.{m.target.id} = {text(m.annotation)}")
    if node.decorator_list and name not in RETURNED:
        # The fields of a data class are the parameters of its constructor.
        for i, m in enumerate(fields):
            print(f"{name}({m.target.id}) = position {i}, default {text(m.value) if m.value else 'none'}")
        print(f"{name} requires = ({', '.join(m.target.id for m in fields if not m.value)})")
    seen = []
    for m in node.body:
        if isinstance(m, (ast.FunctionDef, ast.AsyncFunctionDef)) and is_public(m.name):
            if m.name != "__init__" or name not in RETURNED:
                # The first overload keeps the plain name, so a further one is an addition.
                function(f"{name}.{m.name}" + "'" * seen.count(m.name), m)
                seen.append(m.name)


def alias(name, value):
    is_union = isinstance(value, ast.Subscript) and text(value.value) == "Union"
    for one in value.slice.elts if is_union else [value]:
        print(f"{name} can be {text(one)} = yes")


def add_inherited(file: Path, node: ast.ClassDef) -> None:
    """Adds the members of the base classes that a subpackage imports from its parent."""
    own = {m.name for m in node.body if hasattr(m, "name")}
    for source in ast.parse(file.read_text()).body:
        if isinstance(source, ast.ImportFrom) and source.level == 2:
            for name in {n.name for n in source.names} & set(map(text, node.bases)):
                base = definitions(file.parents[1] / f"{source.module.replace('.', '/')}.py")[name]
                node.body += [m for m in base.body if getattr(m, "name", None) not in own]


def definitions(file):
    """Returns the names of a module, with the definitions of those that it imports from its package."""
    found = {}
    for node in ast.parse(file.read_text()).body:
        if isinstance(node, ast.ImportFrom) and node.level == 1 and file.stem in ("__init__", "sqlalchemy"):
            other = definitions(file.parent / f"{node.module.replace('.', '/')}.py")
            found.update({n.asname or n.name: other[n.name] for n in node.names})
        elif isinstance(node, ast.Assign) and text(node.value).startswith("bind_default_client("):
            name = node.value.args[0].attr
            method = copy.deepcopy(next(m for m in found["Client"].body if getattr(m, "name", "") == name))
            del method.args.args[0]
            found[text(node.targets[0])] = method
        elif isinstance(node, ast.Assign):
            found[text(node.targets[0])] = node.value
        elif isinstance(node, (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)):
            found[node.name] = node
    return found


for file in Path(sys.argv[1]).rglob("*.py"):
    module = ".".join(file.relative_to(sys.argv[1]).with_suffix("").parts)
    if not all(map(is_public, module.split("."))):
        continue
    names = definitions(file)
    # connect is public, but a star import must not shadow a driver's function with it.
    for name in [*ast.literal_eval(names["__all__"]), *(names.keys() & {"connect"})]:
        node = names[name]
        name = f"{module}.{name}".replace("__init__.", "")
        if isinstance(node, ast.ClassDef):
            add_inherited(file, node)
            members(name, node)
        elif isinstance(node, ast.expr):
            alias(name, node)
        else:
            function(name, node)
