"""Tests of an application, without a coordinator. No option or environment variable turns this mode on.

@pytest.fixture(autouse=True)
def databases():
    with gavel.testing.rollback(client) as connections:
        yield connections
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import AsyncIterator, Iterator
from typing import Any

from ._client import Client
from ._tasks import run_blocking

__all__ = ["local_commits", "rollback", "rollback_async"]


@contextlib.contextmanager
def local_commits(client: Client) -> Iterator[None]:
    """Puts a client into test mode, in all threads. Raises RuntimeError unless pytest or unittest is loaded.

    A transaction checks the deferred constraints of all its databases, and then commits them one by one, which is not
    atomic. Within a transaction of the test, it is a savepoint. Named locks only exclude users of the same client.
    """
    if "pytest" not in sys.modules and "unittest" not in sys.modules:
        raise RuntimeError("the test mode does not commit atomically, so it only runs under pytest or unittest")
    registry = client._registry
    before, registry.is_test_mode = registry.is_test_mode, True
    try:
        yield
    finally:
        registry.is_test_mode = before


@contextlib.contextmanager
def rollback(client: Client) -> Iterator[dict[str, Any]]:
    """Is `local_commits` within one transaction at each registered database. The end of the block rolls those back.

    It yields their connections by resource. All transactions share these connections, so they must not overlap.
    """
    if any(source.asynchronous for source in client._registry.sources.values()):
        raise TypeError("a pool for asyncio needs `async with gavel.testing.rollback_async(client)`")
    block = rollback_async(client)
    connections = run_blocking(block.__aenter__())
    try:
        yield connections
    finally:
        run_blocking(block.__aexit__(None, None, None))


@contextlib.asynccontextmanager
async def rollback_async(client: Client) -> AsyncIterator[dict[str, Any]]:
    """Is `rollback` for asyncio."""
    sources = client._registry.sources
    if not sources:
        raise ValueError("the client has no pools, so nothing would be rolled back: call client.register first")
    if any(source.pinned is not None for source in sources.values()):
        raise RuntimeError("the client is already within a rollback fixture")
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(local_commits(client))
        for source in sources.values():
            stack.callback(setattr, source, "pinned", None)
            source.pinned = await stack.enter_async_context(source.pin())
        yield {resource: source.pinned for resource, source in sources.items()}
