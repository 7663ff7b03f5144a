"""Selects the driver for a connection. It imports no library that the program has not imported."""

from __future__ import annotations

import inspect
import sys
from typing import Any

from .._branch.driver import Driver
from .mysql import MysqlclientDriver, PymysqlDriver

MYSQL = "MariaDB and MySQL can join only through PyMySQL or mysqlclient: use one of them, with asyncio in a thread"

_MYSQL_MODULES = ("MySQLdb", "aiomysql", "asyncmy", "mariadb", "mysql", "pymysql")

# Objects that are easily taken for a connection: module, class, and what to pass instead.
_MISTAKES = (
    ("asyncpg", "Pool", "a connection of `pool.acquire()`"),
    ("psycopg_pool", "ConnectionPool", "a connection of `pool.connection()`"),
    ("psycopg_pool", "AsyncConnectionPool", "a connection of `pool.connection()`"),
    ("psycopg2.pool", "AbstractConnectionPool", "a connection of `pool.getconn()`"),
    ("sqlalchemy.engine", "Engine", "`engine.connect()` or a session"),
    ("sqlalchemy.ext.asyncio", "AsyncEngine", "`engine.connect()` or a session"),
)


def is_instance(target: object, module: str, *classes: str) -> bool:
    """Reports whether an object is of one of the classes of a module, if that is imported."""
    imported = sys.modules.get(module)
    return imported is not None and isinstance(target, tuple([getattr(imported, name, ()) for name in classes]))


def is_sqlalchemy(target: object, *classes: str) -> bool:
    modules = "sqlalchemy.engine", "sqlalchemy.orm", "sqlalchemy.ext.asyncio"
    return "sqlalchemy" in sys.modules and any(is_instance(target, module, *classes) for module in modules)


def is_django(target: object) -> bool:
    is_proxy = is_instance(target, "django.utils.connection", "ConnectionProxy")
    return is_proxy or is_instance(target, "django.db.backends.base.base", "BaseDatabaseWrapper")


def unwrap(target: Any) -> Any:
    """Returns the connection inside a tracing wrapper, or else the target."""
    connection = inspect.unwrap(target) if hasattr(target, "__wrapped__") else target
    # A wrapper that forwards attributes hands out the bound methods of the connection itself.
    method = getattr(connection, "fileno", None) or getattr(connection, "get_server_pid", None)
    return getattr(method, "__self__", connection)


def watch_new_connection(target: Any) -> None:
    """Lets the framework's transactions on a connection begin without the guard. The program must not have had it."""
    if is_instance(connection := unwrap(target), "psycopg", "Connection", "AsyncConnection"):
        from .psycopg.driver import watch_pgconn

        watch_pgconn(connection)


def get_psycopg2_factory() -> type:
    """Returns a `connection_factory` that has the effect of `watch_new_connection`."""
    from .psycopg2_connection import GuardedConnection

    return GuardedConnection


def find_driver(target: Any) -> Driver:
    """Returns the driver of a connection, which may be inside a wrapper."""
    connection = unwrap(target)
    if is_instance(connection, "psycopg", "Connection", "AsyncConnection"):
        from .psycopg.driver import PsycopgDriver

        return PsycopgDriver(connection)
    if is_instance(connection, "psycopg2.extensions", "connection"):
        from .psycopg2 import Psycopg2Driver

        return Psycopg2Driver(connection)
    if is_instance(connection, "asyncpg", "Connection"):
        from .asyncpg import create_driver

        return create_driver(connection)
    if is_instance(connection, "pymysql.connections", "Connection"):
        return PymysqlDriver(connection)
    if is_instance(connection, "MySQLdb.connections", "Connection"):
        return MysqlclientDriver(connection)
    kind = connection.__class__
    if any(base.__module__.partition(".")[0] in _MYSQL_MODULES for base in kind.__mro__):
        raise TypeError(f"a {kind.__module__}.{kind.__name__} cannot join. {MYSQL}")
    advice = next(
        (advice for module, name, advice in _MISTAKES if is_instance(connection, module, name)),
        "a connection of psycopg, psycopg2, asyncpg, PyMySQL, mysqlclient or SQLAlchemy, or use "
        "begin_statements and prepare_statements",
    )
    raise TypeError(f"a {kind.__module__}.{kind.__name__} cannot join: pass {advice}")
