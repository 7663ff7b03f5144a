"""Measures whether a branch has written between two moments. A statement's text cannot show that."""

from __future__ import annotations

from collections.abc import Callable

from .._branch.driver import Status
from .branch import PostgresBranch

# Each write holds one of these locks, and a row lock does not. A further write to a locked table raises its row
# counters. Sequences are left out, because no rollback undoes them. Without track_counts, the sum is unknown.
# A change of a catalog releases its lock at once, so the second column has the row counters of all catalogs.
_COUNT_WRITES = """
SELECT CASE WHEN count(*) = 0 THEN '0' WHEN pg_catalog.current_setting('track_counts')::bool THEN sum(1
  + pg_catalog.pg_stat_get_xact_tuples_inserted(relation) + pg_catalog.pg_stat_get_xact_tuples_updated(relation)
  + pg_catalog.pg_stat_get_xact_tuples_deleted(relation))::text END,
  (SELECT sum(pg_catalog.pg_stat_get_xact_tuples_inserted(oid) + pg_catalog.pg_stat_get_xact_tuples_updated(oid)
    + pg_catalog.pg_stat_get_xact_tuples_deleted(oid))::text FROM pg_catalog.pg_class WHERE oid < 16384),
  pg_catalog.pg_current_xact_id_if_assigned()::text
FROM pg_catalog.pg_locks
WHERE pid = pg_catalog.pg_backend_pid() AND locktype = 'relation'
  AND mode IN ('RowExclusiveLock', 'AccessExclusiveLock')
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_sequence WHERE seqrelid = relation)"""


class WriteDetector:
    """A rollback to a savepoint releases locks, so the first result after such a rollback has no meaning."""

    def __init__(self, branch: PostgresBranch) -> None:
        self._branch = branch
        self._table_count = self._catalog_count = "0"

    async def poll(self) -> bool:
        """Reports whether the branch may have written since the last call. An error makes the transaction fail."""
        with await self._branch.connection_mutex.acquire():
            return await self._poll_alone()

    async def _poll_alone(self) -> bool:
        branch, driver, scope = self._branch, self._branch.driver, self._branch.scope
        if not scope.open or scope.has_failed() or driver.status() is not Status.OPEN:
            return True
        if branch.opening and branch.opening.has_only_leads and not self._has_hidden_calls():
            branch.before_query = self._read_baseline
            return False  # The query would take the snapshot too early.
        branch.before_query = None
        try:
            return await branch.run_internal(self._update_counts)
        except Exception as error:
            scope.fail(f"its writes could not be counted: {error}", resource=branch.resource, cause=error)
            return True

    def postpone(self, before_statement: Callable[[], None]) -> bool:
        return False

    def stop(self) -> None:
        pass

    async def _read_baseline(self) -> None:
        """The counts include a leading LOCK TABLE, and the rows of the session's recent transactions."""
        if not self._has_hidden_calls():  # A hidden call may already have written.
            await self._update_counts()

    def _has_hidden_calls(self) -> bool:
        return self._branch.driver.allows_hidden_calls and self._branch.driver.has_hidden_calls()

    async def _update_counts(self) -> bool:
        """Reports whether the counts show a write."""
        tables, catalogs, xid = await self._branch.driver.fetch([_COUNT_WRITES])
        has_written = not tables or tables != self._table_count or (xid != "" and catalogs != self._catalog_count)
        self._table_count, self._catalog_count = tables, catalogs
        return has_written
