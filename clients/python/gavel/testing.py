"""Tests of an application. `coordinator` starts a real coordinator for them.

The other functions use a test mode without a coordinator. No option or environment variable turns that mode on.

@pytest.fixture(autouse=True)
def databases():
    with gavel.testing.rollback(client) as connections:
        yield connections
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from typing import Any

from ._client import Client
from ._dev import run_dev
from ._tasks import run_blocking
from ._transport.http import Endpoint

__all__ = ["coordinator", "local_commits", "rollback", "rollback_async"]


@contextlib.contextmanager
def coordinator(
    resources: Mapping[str, str], *, client: Client | None = None, applications: Sequence[str] = ()
) -> Iterator[str]:
    """Sets up test databases with `gavel dev`, and yields the HTTP address of a coordinator that serves them.

    The coordinator listens on a free port of 127.0.0.1. It stops at the end of the block, or when this process dies.
    Only one coordinator can serve a database at a time. The binary comes from the wheel gavel-tx-bin, or from the PATH.

    Args:
        resources: The URL of each database by resource name, with the login of an administrator.
        client: An existing client that uses this coordinator within the block, even if it was in test mode.
        applications: The roles with which the application logs in. Defaults to the roles of the URLs.

    Raises:
        ValueError: There are no resources.
        TypeError: `applications` is a single string.
        RuntimeError: The binary is missing, or the client is within `rollback`. It is also raised, with gavel's
            output, if gavel fails, is not ready within 120 seconds, or does not stop within 60 seconds.
    """
    if not resources:
        raise ValueError("resources must name at least one database")
    if isinstance(applications, str):
        raise TypeError(f"applications must be a list of roles: write [{applications!r}]")
    if client and any(source.pinned is not None for source in client._registry.sources.values()):
        raise RuntimeError("the client is within a rollback fixture, whose transactions cannot use a coordinator")
    with run_dev(resources, applications) as url, _redirect_client(client, url) if client else contextlib.nullcontext():
        yield url


@contextlib.contextmanager
def _redirect_client(client: Client, url: str) -> Iterator[None]:
    coordinators, registry = client._coordinators, client._registry
    before = coordinators.endpoints, registry.is_test_mode
    client.close()  # Prefetched transactions belong to the coordinator that began them.
    coordinators.endpoints, registry.is_test_mode = [Endpoint(url, None)], False
    try:
        yield
    finally:
        client.close()
        coordinators.endpoints, registry.is_test_mode = before


@contextlib.contextmanager
def local_commits(client: Client) -> Iterator[None]:
    """Puts a client into test mode, in all threads. Raises RuntimeError unless pytest or unittest is loaded.

    A transaction checks the deferred constraints of all its databases, and then commits them one by one, which is not
    atomic. Within a transaction of the test, it is a savepoint. Named locks only exclude users of the same client.
    Committed idempotency keys are kept until the block ends.
    """
    if "pytest" not in sys.modules and "unittest" not in sys.modules:
        raise RuntimeError("the test mode does not commit atomically, so it only runs under pytest or unittest")
    registry = client._registry
    before = registry.is_test_mode, registry.local_keys
    registry.is_test_mode, registry.local_keys = True, dict(registry.local_keys)
    try:
        yield
    finally:
        registry.is_test_mode, registry.local_keys = before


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
