"""django-cachalot invalidates tables when Django's block ends. If the database commits later, another request can cache
the old rows in between, and a save() of those rows would undo the commit.
"""

from __future__ import annotations

import contextlib
import time
from contextvars import Context

from cachalot.api import invalidate
from cachalot.cache import cachalot_caches
from cachalot.settings import cachalot_settings
from django.core.cache import caches

from ._errors import Aborted, log
from ._scope import Scope
from ._tasks import bind_context, run_in_thread

# In seconds.
_MAX_BYPASS = 30 * 86_400


def list_changed_tables(alias: str) -> list[str]:
    """Returns the cached tables that the open atomic blocks of a database have changed."""
    blocks = cachalot_caches.atomic_caches[alias] if alias in cachalot_settings.CACHALOT_DATABASES else ()
    return sorted({table for block in blocks for cache in block.values() for table in cache.to_be_invalidated})


def bypass_cache(alias: str, tables: list[str], scope: Scope) -> None:
    """Turns the cache off for tables until their next invalidation, and invalidates them after the real commit."""
    # cachalot ignores a result that is older than the timestamp of its table.
    keys = [cachalot_settings.CACHALOT_TABLE_KEYGEN(alias, table) for table in tables]
    caches[cachalot_settings.CACHALOT_CACHE].set_many(dict.fromkeys(keys, time.time() + _MAX_BYPASS), None)
    if scope.id:
        run_in_thread(bind_context(_invalidate_when_applied), alias, tables, scope)


def _invalidate_when_applied(alias: str, tables: list[str], scope: Scope) -> None:
    try:
        with contextlib.suppress(Aborted):
            scope.owner.wait_until_applied(_MAX_BYPASS)
        # An empty context gets its own connection to the cache.
        Context().run(invalidate, *tables, db_alias=alias, cache_alias=cachalot_settings.CACHALOT_CACHE)
    except Exception:
        log.exception("the query cache of %s could not be invalidated after %s", ", ".join(tables), scope)
