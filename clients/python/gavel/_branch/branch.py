"""What the core and the adapters need of a branch."""

from __future__ import annotations

import abc
import threading
from collections.abc import Callable, Coroutine, Mapping
from typing import Any, Protocol

from .._errors import Error
from .._scope import Claim, Scope
from .barrier import Barrier
from .driver import Driver
from .effects import Effects
from .enlistment import Enlistment
from .helpers import Helper
from .mutex import ConnectionMutex
from .turns import Turns

STRAY_COMMIT = "the block has sent a COMMIT or called commit(), but only the end of the block may commit"
STRAY_ROLLBACK = "the block has rolled back or closed a connection before its end"
#: The SQLSTATE of `fail_without_name`.
NO_COORDINATOR = "08001"


def fail_without_name(scope: Scope, action: str) -> Error:
    """Fails a transaction for work that its branch could do only with a name from the coordinator."""
    why = f"it began while no coordinator was available, so it cannot {action}"
    return scope.fail(why, reason="ROLLED_BACK_BY_CLIENT", sqlstate=NO_COORDINATOR, retryable=True)


class WriteDetector(Protocol):
    async def poll(self) -> bool:
        """Reports whether the branch may have written since the last call."""

    def postpone(self, before_statement: Callable[[], None]) -> bool:
        """Reports whether a poll would replace state that the program's next statement may read.

        If so, `before_statement` runs before each statement of the program, until the next `poll` or `stop`.
        """

    def stop(self) -> None:
        """Cancels a postponed poll whose result no longer matters."""


class Branch(Claim, abc.ABC):
    """The work of a transaction on one connection. It has the connection from its creation until `end`."""

    resource: str
    driver: Driver
    #: The connection is committing or being cleaned up, so its statements must not be cancelled.
    is_ending = False
    #: The branch's work is complete, so other transactions are better victims of a deadlock.
    is_preparing = False
    #: Replaces `Driver.is_returned` if a library has the pool.
    check_returned: Callable[[], bool] | None = None
    #: An outer block owns the database transaction, so the branch neither commits it nor rolls it back.
    is_enclosed = False
    #: The branch can be prepared only if it has had its name from the start.
    needs_name = False
    #: The branch is not prepared. It commits alone, or last and with a marker.
    is_delegate = False
    #: Why the branch is prepared although the operator has chosen its resource as the delegate.
    prepare_cause = ""
    #: All branches of the transaction are readers, so global isolation needs none of them prepared.
    has_only_readers = False
    #: A session has ended without a commit, but its session-wide settings would outlive the branch's commit.
    has_stray_settings = False

    def __init__(self, scope: Scope, target: object) -> None:
        self.turns = Turns(scope, self.resource)
        self.connection_mutex = ConnectionMutex(scope)
        super().__init__(scope, target)

    def is_returned(self) -> bool:
        return (self.check_returned or self.driver.is_returned)()

    @abc.abstractmethod
    async def begin(self, enlistment: Enlistment, barriers: list[Barrier]) -> None:
        """Begins and guards the branch. With global isolation, it adds its barrier."""

    @abc.abstractmethod
    async def promote(self) -> None:
        """Runs when the transaction of an open branch has received its id."""

    @abc.abstractmethod
    async def execute(self, statement: str) -> None:
        """Runs a statement of this package."""

    @abc.abstractmethod
    def check_finished(self) -> None:
        """Raises unless the branch is open and the program has no statement under way."""

    @abc.abstractmethod
    async def finish_work(self) -> None:
        """Must come before `prepare` or `commit`."""

    @abc.abstractmethod
    async def check_constraints(self) -> None:
        """Takes the place of `prepare` in test mode."""

    @abc.abstractmethod
    async def prepare(self, *, should_pause: bool) -> dict[str, Any]:
        """Returns the vote, or {} if the branch awaits a grant.

        With `should_pause`, a blocking driver may call `pause` while the server works.
        """

    @abc.abstractmethod
    async def commit(self) -> None:
        """Commits without the coordinator."""

    @abc.abstractmethod
    async def end(self, committed: bool = False) -> None:
        """Ends what is not prepared, and gives the connection back. It may be repeated."""

    @abc.abstractmethod
    def record_hidden_error(self, error: BaseException | None) -> None:
        """Records the block's error if a call that the guard did not see has failed the branch."""

    @abc.abstractmethod
    def running_statement(self) -> int | None:
        """For the watchdog: returns a number that identifies the running statement, if there is one."""

    @abc.abstractmethod
    def cancel(self, statement: int) -> None:
        """For the watchdog: starts to cancel a statement, if that still runs."""

    @abc.abstractmethod
    def find_effects(self, text: str) -> Effects:
        """Returns the effects of a text of the program. It sends nothing."""

    # The remaining methods are optional.

    def is_catalog_due(self) -> bool:
        """Reports whether `refresh_catalog` must come before `find_effects`."""
        return False

    async def refresh_catalog(self, text: str) -> None:
        """Reads the effects of the code in the database, unless that must not precede the text."""

    def check_session(self, session: Helper | None, text: str) -> None:
        """Runs just before a session's text. Raises if another session has changed the state of the connection."""

    async def publish(self, statement: str) -> None:
        """Writes a message into the outbox."""
        await self.driver.submit(statement)

    def describe_session(self) -> dict[str, str] | None:
        """Returns the session for the search for deadlocks, if the coordinator cannot find it by a tag."""
        return None

    def needs_two_phases(self) -> bool:
        """Reports whether `commit` would be unsafe for a branch with a name."""
        return False

    def may_delegate(self) -> bool:
        """Reports whether `is_delegate` may be set before `begin`. Such a branch has a blocking driver."""
        return False

    async def is_reader(self) -> bool:
        """Must follow `finish_work`. Reports whether the branch is known to have only read."""
        return False

    def insert_marker(self, grant: Mapping[str, Any]) -> None:
        """Must follow `prepare`. The INSERT may wait for `commit_marker`. After an error, `end` rolls back."""
        raise NotImplementedError

    async def commit_marker(self) -> dict[str, Any]:
        """Commits the delegate, which decides the transaction. Returns the vote, or raises if it is interrupted."""
        raise NotImplementedError

    def is_attached(self) -> bool:
        """Reports whether the prepared branch stays on its connection. Such a branch has a blocking driver."""
        return False

    def start_commit(self) -> None:
        """Sends the commit of an attached branch without waiting. `finish_attached` reports the result."""
        raise NotImplementedError

    def finish_attached(self, commits: bool | None) -> bool:
        """Commits, rolls back or, with None, detaches. Reports False unless the branch is known to have ended.

        A commit that waits is never interrupted. Some time after the timeout, `end` continues it in the background.
        """
        raise NotImplementedError

    def hold_attached(self, await_decision: Callable[[], bool | None]) -> None:
        """Runs `finish_attached` in the background. For the program, the connection is closed from now on."""
        raise NotImplementedError

    async def adopt(self, enlistment: Enlistment) -> None:
        """Replaces `begin` after an `OrdinaryBranch`. With `needs_name`, it does so only if it sets `is_delegate`."""
        raise NotImplementedError

    def is_idle(self) -> bool:
        """Reports whether `has_only_read` and `suspend` can run now."""
        return False

    async def has_only_read(self) -> bool:
        return False

    async def suspend(self) -> None:
        """Lets the branch wait without a limit and without the coordinator, until `promote`."""

    async def before_snapshot(self, enlistment: Enlistment) -> None:
        """Together with `import_snapshot`, it replaces `begin`."""
        raise TypeError(f"{self.resource} cannot import a snapshot: global_isolation needs PostgreSQL")

    async def import_snapshot(self, snapshot: Mapping[str, str]) -> None:
        raise NotImplementedError


class OrdinaryBranch(Claim, abc.ABC):
    """A library's own transaction, which a Branch can adopt."""

    is_provisional = True
    #: Only the library can start a pipeline, so no code of the program runs within it.
    allows_pipelines = False
    #: For asyncio, where a mutex of the thread does not keep an adoption from a running call.
    running_calls = 0

    def __init__(
        self,
        scope: Scope,
        resource: str,
        driver: Driver,
        mutex: threading.RLock,
        adopt: Callable[[], Coroutine[Any, Any, None]],
    ) -> None:
        Claim.__init__(self, scope, driver.key)
        self.resource, self.driver, self.adopt = resource, driver, adopt
        #: It is held from the admission of a call to its end, so another thread cannot adopt the branch meanwhile.
        self.mutex = mutex

    @abc.abstractmethod
    def is_intact(self) -> bool:
        """Reports whether a COMMIT would commit all of the transaction's work."""

    @abc.abstractmethod
    async def commit(self) -> None:
        """Commits an intact transaction. After an error, the connection is idle or closed."""
