"""Runs a callback when the program imports an optional library."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType


def call_after_import(callback: Callable[[], None], *names: str) -> None:
    """Calls back now, and after the import of each named module. A frozen program gets only the first call."""

    class Loader(SourceFileLoader):
        def exec_module(self, module: ModuleType) -> None:
            super().exec_module(module)
            callback()

    class Finder:
        def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
            spec = PathFinder.find_spec(name, path) if name in names else None
            if spec and spec.origin and type(spec.loader) is SourceFileLoader:
                spec.loader = Loader(name, spec.origin)
            return spec

    if PathFinder in sys.meta_path:  # The finders of tracers keep their precedence.
        sys.meta_path.insert(sys.meta_path.index(PathFinder), Finder())
    callback()
