"""The private names of SQLAlchemy that this package uses."""

from __future__ import annotations

import functools

from sqlalchemy.engine import Connection, Engine
from sqlalchemy.orm import Session
from sqlalchemy.orm import session as session_module
from sqlalchemy.orm.state import InstanceState

from ..compatibility import PrivateNames

_CONNECTION = PrivateNames("SQLAlchemy", "_commit_impl", "_rollback_impl")
_ENGINE = PrivateNames("SQLAlchemy", "_has_events", optional=["_connection_cls"])
_SESSION = PrivateNames("SQLAlchemy", "_delete_impl", "_trans_context_manager")
_SESSION_MODULE = PrivateNames("SQLAlchemy", "PREPARED")
_OBJECT_STATE = PrivateNames("SQLAlchemy", "_modified_event", "_expire")

# These are checked on the objects that gavel meets.
SESSION_TRANSACTION = PrivateNames(
    "SQLAlchemy", "_connections", "_state", "_connection_for_bind", "_new", "_prepare_impl", "_remove_snapshot",
    "_dirty", "_deleted",
)  # fmt: skip
SESSION_SINCE_2_0 = PrivateNames("SQLAlchemy", "_execute_internal")
SESSION_BEFORE_2_1 = PrivateNames("SQLAlchemy", "_Session__binds")
POOL_PROXY = PrivateNames("SQLAlchemy", "_counter")
POOL_RECORD = PrivateNames("SQLAlchemy", "_connection_record")
OPEN_CONNECTION = PrivateNames("SQLAlchemy", "_execution_options")
QUEUE_POOL = PrivateNames("SQLAlchemy", "_max_overflow")
ADAPTED_ASYNCPG = PrivateNames("SQLAlchemy", "_handle_exception")


@functools.cache
def check_classes() -> None:
    _CONNECTION.require(Connection)
    _ENGINE.require(Engine)
    _SESSION.require(Session)
    _SESSION_MODULE.require(session_module)
    _OBJECT_STATE.require(InstanceState)
