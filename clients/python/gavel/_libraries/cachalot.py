"""django-cachalot invalidates tables when Django's block ends. If the database commits later, another request can cache
the old rows in between, and a save() of those rows would undo the commit.

The cache therefore has a counter of late commits for each table, and queries bypass the cache while it is positive.
"""

from __future__ import annotations

import contextlib
import functools
import time
from contextvars import Context
from typing import Any

from cachalot import monkey_patch
from cachalot.api import invalidate
from cachalot.cache import cachalot_caches
from cachalot.settings import cachalot_settings
from django.core.cache import caches

from .._errors import Aborted, Heuristic, log
from .._scope import Scope
from .._tasks import bind_context, run_in_thread
from .compatibility import PrivateNames

_PATCH_MODULE = PrivateNames("cachalot", "_get_result_or_execute_query")
_CACHES = PrivateNames("cachalot", "atomic_caches")

# In seconds.
_MAX_BYPASS = 30 * 86_400


def list_changed_tables(alias: str) -> list[str]:
    """Returns the cached tables that the open atomic blocks of a database have changed."""
    blocks = cachalot_caches.atomic_caches[alias] if alias in cachalot_settings.CACHALOT_DATABASES else ()
    return sorted({table for block in blocks for cache in block.values() for table in cache.to_be_invalidated})


@functools.cache
def watch_late_commits() -> None:
    """Makes the queries of this process read the counters, in the cache request that they make anyway."""
    _PATCH_MODULE.require(monkey_patch)
    _CACHES.require(cachalot_caches)
    original = monkey_patch._get_result_or_execute_query

    def get_result(execute: Any, cache: Any, query_key: str, table_keys: list[str], *args: Any, **kwargs: Any) -> Any:
        return original(execute, _QueryCache(cache, table_keys), query_key, table_keys, *args, **kwargs)

    monkey_patch._get_result_or_execute_query = get_result


class _QueryCache:
    """The cache as one query sees it."""

    def __init__(self, cache: Any, table_keys: list[str]) -> None:
        self._cache = cache
        self._counters = _list_counters(table_keys)
        self._is_bypassed = False

    def get_many(self, keys: list[str], *args: Any, **kwargs: Any) -> dict[str, Any]:
        found = self._cache.get_many(keys + self._counters, *args, **kwargs)
        self._is_bypassed = max((found.pop(counter, 0) for counter in self._counters), default=0) > 0
        return {} if self._is_bypassed else found

    def set_many(self, *args: Any, **kwargs: Any) -> None:
        if not self._is_bypassed:
            self._cache.set_many(*args, **kwargs)


def _list_counters(table_keys: list[str]) -> list[str]:
    return [f"gavel:{key}" for key in table_keys]


def bypass_cache(alias: str, tables: list[str], scope: Scope) -> None:
    """Turns the cache off for tables, and invalidates them after the real commit."""
    cache = caches[cachalot_settings.CACHALOT_CACHE]
    keys = [cachalot_settings.CACHALOT_TABLE_KEYGEN(alias, table) for table in tables]
    # cachalot ignores a result that is older than the timestamp of its table, until the next write replaces that.
    # This covers a plain commit, whose end is never known, and processes that do not read the counters.
    cache.set_many(dict.fromkeys(keys, time.time() + _MAX_BYPASS), None)
    if not scope.id:
        return
    counters = _list_counters(keys)
    for counter in counters:
        cache.add(counter, 0, _MAX_BYPASS)
        cache.incr(counter)
        cache.touch(counter, _MAX_BYPASS)
    log.warning("django-cachalot is off for %s until this process sees the end of %s", ", ".join(tables), scope)
    run_in_thread(bind_context(_resume_when_applied), alias, tables, counters, scope)


def _resume_when_applied(alias: str, tables: list[str], counters: list[str], scope: Scope) -> None:
    def resume() -> None:
        invalidate(*tables, db_alias=alias, cache_alias=cachalot_settings.CACHALOT_CACHE)
        for counter in counters:
            with contextlib.suppress(ValueError):  # The cache was cleared.
                caches[cachalot_settings.CACHALOT_CACHE].decr(counter)

    try:
        with contextlib.suppress(Aborted, Heuristic):
            scope.owner.wait_until_applied(_MAX_BYPASS)
        Context().run(resume)  # An empty context gets its own connection to the cache.
    except Exception:
        log.exception("the query cache of %s stays off after %s: clear the cache", ", ".join(tables), scope)
