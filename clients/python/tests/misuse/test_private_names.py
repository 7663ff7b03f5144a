"""Each private name of a library is declared, and a version without that name is refused or still works."""

from __future__ import annotations

import ast
import asyncio
import faulthandler
import importlib
import pkgutil
import re
import unittest
from pathlib import Path
from unittest import mock

import asyncpg
from banks import A
from sqlalchemy.orm import Session

import gavel
from gavel._libraries.asyncpg import _PROTOCOL
from gavel._libraries.compatibility import PrivateNames
from gavel._libraries.sqlalchemy.adapters import list_binds

NODES = [node for file in Path(gavel.__file__).parent.rglob("*.py") for node in ast.walk(ast.parse(file.read_bytes()))]


def list_declarations() -> set[PrivateNames]:
    modules = pkgutil.walk_packages(gavel._libraries.__path__, "gavel._libraries.")
    values = (value for module in modules for value in vars(importlib.import_module(module.name)).values())
    return {value for value in values if type(value) is PrivateNames}


def describe_refusal(library: str, name: str) -> str:
    version = importlib.import_module(library.lower()).__version__
    return rf"{library} {version} is not supported, because it lacks .*\b{name}\b"


class TestPrivateNames(unittest.TestCase):
    def setUp(self) -> None:
        faulthandler.cancel_dump_traceback_later()  # An earlier test has set it.

    def test_each_name_is_declared(self) -> None:
        used: set[str] = set()
        own = {"_asdict", "_replace", "_getframe", "_watermill"}  # Python's names, and a header's prefix
        for node in NODES:
            if isinstance(node, ast.Attribute):
                (own if ast.unparse(node.value) == "self" else used).add(node.attr)
            elif isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
                own.add(node.name)
            elif isinstance(node, ast.Constant) and isinstance(node.value, str):
                used.add(node.value)
        declared = {name for names in list_declarations() for name in (*names.required, *names.optional)}
        self.assertEqual([name for name in used - own - declared if re.fullmatch(r"_(?!_|gavel)\w+", name)], [])

    def test_compiled_protocol_without_a_name_is_refused(self) -> None:
        async def join_without(name: str) -> None:
            connection = await asyncpg.connect(A)
            protocol = mock.Mock(wraps=connection._protocol)
            delattr(protocol, name)
            try:
                with mock.patch.object(connection, "_protocol", protocol):
                    async with gavel.connect().transaction() as tx:
                        await tx.join("bank_a", connection)
            finally:
                connection.terminate()

        for name in _PROTOCOL.required:
            with self.subTest(name), self.assertRaisesRegex(TypeError, describe_refusal("asyncpg", name)):
                asyncio.run(join_without(name))

    def test_session_without_binds_is_refused(self) -> None:
        session = Session()
        del session.binds
        with self.assertRaisesRegex(TypeError, describe_refusal("SQLAlchemy", "_Session__binds")):
            list_binds(session)
