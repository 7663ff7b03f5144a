"""What a client needs of a registered pool or engine."""

from __future__ import annotations

import abc
import contextlib
import os
import threading
import time
import weakref
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .._branch.driver import Driver
from .._branch.texts import Texts
from .._errors import Refused
from .._scope import Scope, current_scope
from .._transport.idempotency import IdempotencyKey
from .adapter import Adapter
from .pool_gate import PoolGate, PoolLimit


class Source(abc.ABC):
    """Lends a connection or session to each transaction that joins a resource."""

    asynchronous = False
    #: `Client.register` sets these two.
    resource = ""
    client: Any = None
    #: The `bind` argument for the join.
    bind: Any = None
    #: Resources with the same session factory share one session.
    factory: Any = None
    #: The connection of a rollback fixture.
    pinned: Any = None

    def get_limit(self) -> PoolLimit | None:
        """Returns the pool that `acquire` may wait for, if there is one."""
        return None

    async def acquire_for(self, scope: Scope) -> Any:
        """Calls `acquire` when the pool gate admits the transaction."""
        limit = None if self.pinned else self.get_limit()
        if limit:
            await scope.owner.pool_user.request(scope, self.resource, limit)
        handle = await self.acquire(max(scope.deadline - time.monotonic(), 0))
        try:
            if limit:
                scope.owner.pool_user.connect(self.resource, limit)
        except BaseException:  # A signal handler's error must not lose the connection.
            await self.release(handle)
            raise
        return handle

    @abc.abstractmethod
    async def acquire(self, timeout: float) -> Any:
        """Returns an object that can join. `timeout` is the time that the transaction has left, in seconds."""

    async def before_return(self, handle: Any) -> None:
        """Runs before each join returns the resource's object. Another source may have lent that object."""

    def discard(self, driver: Driver) -> None:
        """Runs before `release` if the pool must not lend the connection again, unless the adapter ensures that."""

    async def release(self, handle: Any) -> None:
        """Takes back a result of `acquire` after its transaction has ended."""

    def pin(self) -> contextlib.AbstractAsyncContextManager[Any]:
        """Returns a block that yields a connection with an open transaction, and rolls that transaction back."""
        raise TypeError(f"{self.resource} has no rollback fixture: use your framework's, with local_commits")

    def has_unjoined_changes(self, scope: Scope) -> bool:
        """Reports whether a session that the transaction's code uses has unsent changes, and has not joined."""
        return False

    def check_unjoined(self, connection: object) -> None:
        """Raises if a statement on a connection that has not joined would escape a transaction or a fixture."""
        scope = current_scope()
        if scope is not None:
            scope.check()
            raise scope.refuse(
                f"a statement at {self.resource} would run outside the transaction: run it on "
                f"client.join({self.resource!r}), or within gavel.detached()"
            )
        if self.pinned is not None and connection is not self.pinned:
            raise Refused(
                f"the fixture could not roll back a statement at {self.resource}: run it in a transaction, or test it "
                "with gavel.testing.local_commits",
                reason="NOT_JOINED",
            )


#: The sources of all clients that can have sessions with unsent changes, by their `id`.
session_sources: weakref.WeakValueDictionary[int, Source] = weakref.WeakValueDictionary()


@dataclass
class Registry:
    """The libraries of a client, and the settings that change after its creation."""

    #: Returns the adapter for the target, the transaction and the `bind` argument of a join.
    find_adapter: Callable[[Any, Scope, object], Adapter]
    texts: Texts
    sources: dict[str, Source] = field(default_factory=dict)
    is_test_mode: bool = False
    #: By process id, because the transactions of a parent never end in the child of a fork.
    pool_gates: dict[int, PoolGate] = field(default_factory=dict)
    #: The named locks of the test mode.
    local_locks: dict[str, threading.Lock] = field(default_factory=dict)
    #: The committed idempotency keys of the test mode.
    local_keys: dict[str, IdempotencyKey] = field(default_factory=dict)
    #: By resource: what its branches know about the code in the database.
    catalogs: dict[str, Any] = field(default_factory=dict)

    def get_pool_gate(self) -> PoolGate:
        return self.pool_gates.get(os.getpid()) or self.pool_gates.setdefault(os.getpid(), PoolGate())
