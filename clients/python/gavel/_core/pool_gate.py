"""Keeps the transactions of one client from deadlocking on connection pools.

Each request for a connection passes the gate before it goes to its pool. docs/internals/pools.md has the rules, which
all four clients share.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import enum
import itertools
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import NamedTuple

from .._scope import Scope, list_entered

# The outermost transaction around the code. Unlike the current scope, it stays set within detached().
_outermost: ContextVar[PoolUser | None] = ContextVar("gavel_pool_user", default=None)

# For this many seconds, names alone can keep a request from a free connection.
_OVERDUE_AFTER = 1.0
# Limits _History.unused. Above half of it, names count as mostly unused.
_MAX_UNUSED = 16
# It is subtracted from _History.unused for a user without an unused name.
_USED_WEIGHT = 3

_ORDER_ADVICE = "another of these pools; name all databases in the outermost block, or use them in a fixed order"
_SEPARATE_ADVICE = (
    "a further connection; run each separate transaction after its outer block, or have more connections than callers"
)


class PoolLimit(NamedTuple):
    pool: object
    #: The maximum number of connections, or 0 if the pool never makes a caller wait.
    size: int


class _State(enum.Enum):
    DELAYED = enum.auto()
    ADMITTED = enum.auto()
    CONNECTED = enum.auto()


@dataclass
class _History:
    """The gate's record of one resource. It outlasts the requests."""

    #: The resources that a transaction has requested while it could hold this resource.
    next: set[str] = field(default_factory=set)
    #: Counts the recent users that started here and left a name unused.
    unused: int = 0


@dataclass(eq=False)
class _Pool:
    resource: str
    limit: PoolLimit
    history: _History
    #: In the order of arrival.
    requests: dict[_Request, None] = field(default_factory=dict)
    #: A user of another pool has requested this pool since it was last idle.
    was_second: bool = False

    def find_users_naming(self, resource: str) -> set[PoolUser]:
        return {r.user for r in self.requests if r.state is not _State.DELAYED and resource in r.user.names}

    def is_full(self) -> bool:
        return 0 < self.limit.size <= len(self.requests)

    def has_at_least(self, count: int, matches: Callable[[_Request], bool]) -> bool:
        return any(itertools.islice((r for r in self.requests if matches(r)), count - 1, None))


@dataclass(eq=False)
class _Request:
    user: PoolUser
    pool: _Pool
    state: _State = _State.DELAYED
    #: It is set only if the request has to wait.
    admission: concurrent.futures.Future[None] | None = None
    is_overdue: bool = False

    def record_order(self) -> None:
        """Notes the pools that the user may hold while it waits for this new request."""
        for earlier in self.user.requests.values():
            if earlier.pool is not self.pool:
                earlier.pool.history.next.add(self.pool.resource)
                self.pool.was_second = True
                if earlier.state is not _State.CONNECTED:  # Parallel requests connect in any order.
                    self.pool.history.next.add(earlier.pool.resource)

    def seems_harmless_to(self, other: _Pool) -> bool:
        """Reports whether transfers in both directions between the two pools are unlikely."""
        pool = self.pool
        unused = max(pool.history.unused, other.history.unused)
        has_transfers = (pool.was_second or other.was_second) and (unused == 0 or _is_known_cycle((pool, other)))
        return unused > _MAX_UNUSED / 2 or (self.is_overdue and not has_transfers)


def _is_known_cycle(pools: Collection[_Pool]) -> bool:
    """Reports whether transactions have gone from each of the pools to another of them."""
    return all(any(other.resource in pool.history.next for other in pools) for pool in pools)


async def _await_admission(scope: Scope, admission: concurrent.futures.Future[None], timeout: float) -> bool:
    if scope.asynchronous:
        await asyncio.wait([asyncio.wrap_future(admission)], timeout=timeout)
    else:
        concurrent.futures.wait([admission], timeout)
    return admission.done()


class PoolUser:
    """One transaction at a gate. Threads may share it."""

    names: Sequence[str] = ()
    has_left = False
    #: The thread or task of a block, and the enclosing blocks in it. They cannot end while this user waits.
    runner: object = None
    outers: Sequence[PoolUser] = ()
    #: For a victim, the resources of the cycle, and the advice.
    cycle: Sequence[str] = ()
    advice = _ORDER_ADVICE

    def __init__(self, gate: PoolGate) -> None:
        self.requests: dict[str, _Request] = {}
        self.held: set[_Pool] = set()
        self._gate = gate

    def record_outers(self, asynchronous: bool) -> None:
        """Must come before a block enters the context. An outer block need not wait for another thread or task."""
        self.runner = asyncio.current_task() if asynchronous else threading.get_ident()
        if entered := list_entered():
            users = (scope.committer.pool_user for scope in entered if scope.committer)
            self.outers = [user for user in users if user.runner == self.runner]

    def enter(self, names: Sequence[str]) -> None:
        """Records the named resources. An inner transaction has none, because it must not wait for the outer one."""
        outer = _outermost.get()
        if outer is None or outer.has_left:
            self.names = names
            _outermost.set(self)

    async def request(self, scope: Scope, resource: str, limit: PoolLimit) -> None:
        """Returns when the transaction may wait for the pool. Raises Aborted if it must roll back instead."""
        if admission := self._gate.add(self, resource, limit):
            # The names that make a cycle possible may never be used, so the delay has a limit.
            timeout = max(scope.deadline - time.monotonic(), 0) / 2
            if not await _await_admission(scope, admission, min(timeout, _OVERDUE_AFTER)):
                self._gate.mark_overdue(self, resource)
                if not await _await_admission(scope, admission, max(timeout - _OVERDUE_AFTER, 0)):
                    self._gate.end_delay(self, resource)
        if self.cycle:
            raise scope.fail(
                f"deadlock between the connection pools of {', '.join(self.cycle)}: each connection belongs to a "
                f"transaction that waits for {self.advice}",
                resource=resource, reason="ROLLED_BACK_BY_CLIENT", sqlstate="40P01", retryable=True,
            )  # fmt: skip
        if admission:
            scope.check()

    def connect(self, resource: str, limit: PoolLimit) -> None:
        """Records a connection of the transaction, also if the program has taken it without a request."""
        self._gate.connect(self, resource, limit)

    def leave(self) -> None:
        """Must come before the connections are released. It may be repeated."""
        self._gate.leave(self)

    def find_first_pool(self) -> _Pool | None:
        return next((request.pool for request in self.requests.values()), None)

    def waits_for(self, pool: _Pool) -> bool:
        return any(r.pool is pool and r.state is not _State.CONNECTED for r in self.requests.values())

    def may_wait_for(self, pool: _Pool) -> bool:
        return (pool.resource in self.names and pool.resource not in self.requests) or self.waits_for(pool)


class PoolGate:
    """Tracks the connections of one client's transactions. Its mutex also guards the users, pools and requests."""

    def __init__(self) -> None:
        # The garbage collector can end an abandoned block in a thread that holds the mutex.
        self._mutex = threading.RLock()
        # Only the pools with requests, by the id of the library's pool.
        self._pools: dict[int, _Pool] = {}
        self._delayed: dict[_Request, None] = {}
        self._histories: defaultdict[str, _History] = defaultdict(_History)
        # While all users have the same single pool, no rule applies, so they get no requests. The value says whether
        # the user is connected.
        self._lone_users: dict[PoolUser, bool] = {}
        self._lone_pool: tuple[str, PoolLimit] = "", PoolLimit(None, 0)

    def try_admit(self, user: PoolUser, resource: str, limit: PoolLimit) -> bool:
        """Is a cheaper `add` for a user's first request. It fails while another pool is in use."""
        with self._mutex:
            if self._pools or (self._lone_users and self._lone_pool != (resource, limit)):
                return False
            self._lone_pool, self._lone_users[user] = (resource, limit), False
            return True

    def add(self, user: PoolUser, resource: str, limit: PoolLimit) -> concurrent.futures.Future[None] | None:
        """Returns the future of the admission if the new request is delayed."""
        with self._mutex:
            self._create_lone_requests()
            if user.has_left or resource in user.requests:
                return None
            request = self._create_request(user, resource, limit)
            if (user.outers or user.held) and (cycle := self._find_nested_cycle(request)):
                user.cycle, user.advice = sorted(pool.resource for pool in cycle), _SEPARATE_ADVICE
                self.leave(user)
                return None
            self._delayed[request] = None
            self._admit_all()
            if request.state is _State.DELAYED:
                request.admission = concurrent.futures.Future()
            return request.admission

    def mark_overdue(self, user: PoolUser, resource: str) -> None:
        with self._mutex:
            if request := user.requests.get(resource):
                request.is_overdue = True
                self._admit_all()

    def end_delay(self, user: PoolUser, resource: str) -> None:
        with self._mutex:
            if request := user.requests.get(resource):
                self._admit_request(request)
                self._admit_all()

    def connect(self, user: PoolUser, resource: str, limit: PoolLimit) -> None:
        with self._mutex:
            if user in self._lone_users and self._lone_pool[0] == resource:
                self._lone_users[user] = True
            elif not user.has_left:
                self._create_lone_requests()
                request = user.requests.get(resource) or self._create_request(user, resource, limit)
                request.state = _State.CONNECTED
                user.held.add(request.pool)
                self._admit_all()

    def leave(self, user: PoolUser) -> None:
        with self._mutex:
            user.has_left = True
            if self._lone_users.pop(user, None) is not None:
                history = self._histories[self._lone_pool[0]]
                history.unused = min(history.unused + (len(user.names) > 1), _MAX_UNUSED)
                return
            if not user.requests:
                return
            if len(user.names) > 1 and (first := user.find_first_pool()):
                change = 1 if len(user.requests) < len(user.names) else -_USED_WEIGHT
                first.history.unused = min(max(first.history.unused + change, 0), _MAX_UNUSED)
            for request in user.requests.values():
                self._admit_request(request)
                request.pool.requests.pop(request, None)
            self._pools = {key: pool for key, pool in self._pools.items() if pool.requests}
            user.requests, user.held = {}, set()
            self._admit_all()

    def _create_lone_requests(self) -> None:
        while self._lone_users:
            user, is_connected = self._lone_users.popitem()
            request = self._create_request(user, *self._lone_pool)
            request.state = _State.CONNECTED if is_connected else _State.ADMITTED
            if is_connected:
                user.held.add(request.pool)

    def _create_request(self, user: PoolUser, resource: str, limit: PoolLimit) -> _Request:
        pool = self._pools.get(id(limit.pool))
        if pool is None:
            pool = self._pools[id(limit.pool)] = _Pool(resource, limit, self._histories[resource])
        request = user.requests[resource] = _Request(user, pool)
        pool.limit, pool.requests[request] = limit, None
        request.record_order()
        return request

    def _admit_request(self, request: _Request) -> None:
        if request in self._delayed:
            del self._delayed[request]
            request.state = _State.ADMITTED
            if request.admission:
                request.admission.set_result(None)

    def _admit_all(self) -> None:
        """Admits the delayed requests that need not wait, and ends each proven cycle."""
        if not self._delayed:
            return
        # For each pool, the oldest delayed request of a user without a connection.
        firsts: dict[_Pool, _Request] = {}
        holders: list[_Request] = []
        for request in list(self._delayed):
            if not self._must_delay(request, firsts):
                self._admit_request(request)
            elif request.user.held:
                holders.append(request)
            else:
                firsts.setdefault(request.pool, request)
        if holders:
            self._fail_victim(holders)

    def _must_delay(self, request: _Request, firsts: dict[_Pool, _Request]) -> bool:
        user, pool = request.user, request.pool
        if user.held:
            if not pool.is_full():
                return False
            is_queued = any(r.state is _State.ADMITTED for r in user.requests.values())
            cycle = None if is_queued else self._find_possible_cycle()
            return pool in (cycle or self._find_possible_cycle(request))
        if len(user.names) < 2 and len(user.requests) < 2:
            return False
        if pool in firsts or any(self._lacks_reservation(request, other) for other in self._pools.values()):
            return True
        # Older requests count as admitted, so a busy pool cannot starve them.
        cycle = self._find_possible_cycle(*firsts.values(), request) if pool.is_full() else set()
        return pool in cycle and (not request.is_overdue or _is_known_cycle(cycle))

    def _lacks_reservation(self, request: _Request, other: _Pool) -> bool:
        """Reports whether users that name two pools start at both, and can fill one of them.

        One spare connection is not enough there: its transaction may wait for a row of a transaction that waits for a
        pool.
        """
        user, pool = request.user, request.pool
        limit = min(pool.limit.size, other.limit.size)
        if other.resource == pool.resource or limit == 0 or other.resource not in user.names:
            return False
        if not any(r.user.find_first_pool() is other and pool.resource in r.user.names for r in other.requests):
            return False
        rivals = pool.find_users_naming(other.resource)
        if request.seems_harmless_to(other):
            limit = pool.limit.size
        else:
            rivals |= other.find_users_naming(pool.resource)
        return len(rivals - {user}) >= limit

    def _fail_victim(self, candidates: list[_Request]) -> None:
        """Ends a proven cycle, if there is one. It prefers a request for a resource that was not named."""
        cycle = self._find_cycle(lambda r, other: r.state is _State.CONNECTED and r.user.waits_for(other))
        if members := [r for r in candidates if r.pool in cycle and r.user.held & cycle]:
            victim = next((r for r in reversed(members) if r.pool.resource not in r.user.names), members[0])
            victim.user.cycle = sorted(pool.resource for pool in cycle)
            self.leave(victim.user)

    def _find_nested_cycle(self, new: _Request) -> set[_Pool]:
        """Returns the pools of a proven cycle that a new request closes, if a separate transaction waits in it."""
        if not new.pool.is_full():
            return set()
        cycle = set(self._pools.values())
        while new.pool in cycle:
            waiting = {r.user for pool in cycle for r in pool.requests if r.state is not _State.CONNECTED}
            outers = {outer for user in waiting for outer in user.outers if outer.held & cycle}
            if not outers:
                break
            blocked = (r for user in waiting | outers for r in user.requests.values())
            held = Counter(r.pool for r in blocked if r.state is _State.CONNECTED)
            filled = {pool for pool in cycle if 0 < pool.limit.size <= held[pool]}
            if filled == cycle:
                return cycle
            cycle = filled
        return set()

    def _find_possible_cycle(self, *assumed: _Request) -> set[_Pool]:
        """Returns the pools that could deadlock if these requests were admitted."""
        return self._find_cycle(
            lambda r, other: (r.state is not _State.DELAYED or r in assumed) and r.user.may_wait_for(other)
        )

    def _find_cycle(self, needs: Callable[[_Request, _Pool], bool]) -> set[_Pool]:
        """Returns the largest set of pools in which each is needed by another pool's request, and is filled by
        requests that need another pool.
        """
        cycle = {pool for pool in self._pools.values() if pool.is_full()}

        def is_outside(pool: _Pool) -> bool:
            others = cycle - {pool}
            return not (
                any(needs(request, pool) for other in others for request in other.requests)
                and pool.has_at_least(pool.limit.size, lambda r: any(needs(r, other) for other in others))
            )

        while outside := next(filter(is_outside, cycle), None):
            cycle.remove(outside)
        return cycle
