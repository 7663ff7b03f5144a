"""A framework's transaction that has not needed gavel yet.

It has one database, no Committer and no guard. For anything except statements and a clean end, the framework's
subclass adopts it: a Committer continues the same Scope, and applies all the usual rules.
"""

from __future__ import annotations

import threading
from typing import Any

from .._branch.branch import OrdinaryBranch
from .._errors import Aborted, Error, is_statement_error
from .._scope import Scope, State
from .lock import held_locks
from .native_errors import combine_errors
from .outcome import describe_interruption, log_outcome, report_failure


def can_be_ordinary(client: Any) -> bool:
    """Reports whether a new transaction of the client needs no statement of gavel at its start."""
    is_plain = client._plain_commit and client._global_isolation == "none"
    return is_plain and not client._registry.is_test_mode and not held_locks.get()


def was_delegate(client: Any, resource: str) -> bool:
    """Reports whether the last branch at a resource of MySQL has needed no XA. Its next branch is likely the same."""
    return resource in client._service.delegate_resources


class OrdinaryTransaction:
    branch: OrdinaryBranch | None = None

    def __init__(self, client: Any, asynchronous: bool) -> None:
        self.client = client
        self.mutex = threading.RLock()
        scope = self.scope = Scope(client._coordinators, (), asynchronous)
        scope.state, scope.is_ordinary, scope.follows_framework = State.OPEN, True, True

    def native_error(self, aborted: Aborted) -> Exception:
        """Is `Adapter.native_error`."""
        raise NotImplementedError

    def try_close(self, *, commits: bool) -> bool:
        """Ends the admission of statements. After False, only a Committer can end the transaction."""
        scope, branch = self.scope, self.branch
        with self.mutex:
            needs_report = scope.last_sqlstate and not commits
            if not scope.is_ordinary or needs_report or (branch and not branch.is_intact()):
                return False
            scope.close()
            if branch:
                branch.release()
        if branch and not commits:
            log_outcome(scope)
        return True

    async def commit(self) -> None:
        """Must follow `try_close`. Raises Aborted or InDoubt."""
        scope, branch = self.scope, self.branch
        scope.state = State.IN_DOUBT
        if branch is None:
            self.scope.state = State.COMMITTED
            return
        try:
            await branch.commit()
            self.scope.state = State.COMMITTED
            self.client._service.failures.count_local_commit()
        except Exception as error:
            raise self._describe_failure(error, branch.resource) from error
        except BaseException as error:
            raise error from describe_interruption(scope, error)
        finally:
            log_outcome(scope)

    def _describe_failure(self, error: Exception, resource: str) -> Error:
        report_failure(self.client._service, self.scope, error)
        if not is_statement_error(error):
            return describe_interruption(self.scope, error)
        self.scope.state = State.CLOSED
        failure = self.scope.fail_commit(error, resource)
        return combine_errors(failure, self.native_error(failure)) if isinstance(failure, Aborted) else failure
