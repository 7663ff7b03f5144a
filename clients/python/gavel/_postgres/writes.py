"""Measures whether a branch has written between two moments. A statement's text cannot show that."""

from __future__ import annotations

from .branch import Branch
from .driver import Status

# Each write holds one of these locks, and a row lock does not. A further write to a locked table raises its row
# counters. Sequences are left out, because no rollback undoes them. Without track_counts, the sum is unknown.
_COUNT_WRITES = """
SELECT CASE WHEN count(*) = 0 THEN '0' WHEN pg_catalog.current_setting('track_counts')::bool THEN sum(1
  + pg_catalog.pg_stat_get_xact_tuples_inserted(relation) + pg_catalog.pg_stat_get_xact_tuples_updated(relation)
  + pg_catalog.pg_stat_get_xact_tuples_deleted(relation))::text END
FROM pg_catalog.pg_locks
WHERE pid = pg_catalog.pg_backend_pid() AND locktype = 'relation'
  AND mode IN ('RowExclusiveLock', 'AccessExclusiveLock')
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_sequence WHERE seqrelid = relation)"""


class WriteDetector:
    """A rollback to a savepoint releases locks, so the first result after such a rollback has no meaning."""

    def __init__(self, branch: Branch) -> None:
        self._branch = branch
        self._count = "0"

    async def poll(self) -> bool:
        """Reports whether the branch may have written since the last call. An error makes the transaction fail."""
        branch, driver, scope = self._branch, self._branch.driver, self._branch.scope
        if not scope.open or scope.has_failed() or driver.status() is not Status.OPEN:
            return True
        if branch.opening and branch.opening.has_only_leads and not driver.has_hidden_calls():
            return False  # The query would take the snapshot too early.
        try:
            before, (self._count,) = self._count, await branch.run_internal(lambda: driver.fetch([_COUNT_WRITES]))
        except Exception as error:
            scope.fail(f"its writes could not be counted: {error}", resource=branch.resource, cause=error)
            return True
        return not self._count or self._count != before
