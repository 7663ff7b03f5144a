"""Seeded programs run on plain SQLAlchemy with one database, and on gavel with the tables in two databases.

Rows, results, exceptions and the order of events must be equal. The programs avoid two differences that the guide
lists: they roll back after a failed statement and after a failed commit. SEEDS is the number of seeds a driver.
"""

from __future__ import annotations

import contextlib
import os
import random
from collections.abc import Iterator
from functools import partial
from typing import Any, NamedTuple

from banks import A, url
from shop import MODELS, Invoice, Shop, clear_tables, read_rows, run_in_greenlet
from sqlalchemy import create_engine, event, exc, insert, inspect, orm, select, update, util
from sqlalchemy.ext.asyncio import create_async_engine

SEEDS = int(os.environ.get("SEEDS", "4"))
EVENTS = (
    "before_commit", "after_commit", "after_rollback", "after_soft_rollback", "before_flush", "after_flush",
    "after_transaction_create", "after_transaction_end",
)  # fmt: skip
WORK = ("add", "add", "add", "add", "insert", "change", "update", "delete", "read", "flush", "hook", "expose")
ALL = (*WORK, *["commit"] * 3, "rollback", "close", "raise", "veto", "savepoint", "savepoint", "begin", "try", "open")


class Step(NamedTuple):
    action: str
    model: Any
    id: int
    code: int
    body: list[Step]


class ProgramError(Exception):
    pass


def generate(rng: random.Random, actions: tuple[str, ...], length: int, depth: int = 0) -> list[Step]:
    steps = []
    for action in rng.choices(actions, k=length):
        has_body = action in ("savepoint", "begin", "try", "recover") and depth < 3
        inner = (*WORK, "raise", "recover") if action == "recover" else actions
        body = generate(rng, inner, rng.randint(1, 4), depth + 1) if has_body else []
        steps.append(Step(action, rng.choice(MODELS), rng.randrange(10), rng.randrange(8), body))
    return steps


def name_error(error: Exception) -> str:
    return next(kind.__name__ for kind in type(error).__mro__ if not kind.__module__.startswith("gavel"))


class Run:
    def __init__(self, session: orm.Session, events: tuple[str, ...]) -> None:
        self.session = session
        self.trace: list[object] = []
        # The identity map is weak, and the garbage collector must not decide what it holds.
        self.added: list[Any] = []
        self.loaded: list[Any] = []
        for name in events:
            event.listen(session, name, partial(lambda name, *_: self.trace.append(name), name))

    @contextlib.contextmanager
    def catch(self, *, rolls_back: bool) -> Iterator[None]:
        try:
            yield
        except (ProgramError, exc.SQLAlchemyError) as error:
            self.trace.append(name_error(error))
            if rolls_back and isinstance(error, exc.DBAPIError):
                self.session.rollback()

    def run(self, steps: list[Step]) -> None:
        for step in steps:
            self.trace.append(step.action)
            if step.action in WORK:
                self.work(step)
            else:
                self.control(step)

    def work(self, step: Step) -> None:
        session, (action, model, id, code, _) = self.session, step
        if action == "add":
            self.added.append(model(id=100 + len(self.added), code=code))
            session.add(self.added[-1])
        elif action == "insert":
            session.execute(insert(model).values(id=id % 3))
        elif action == "update":
            session.execute(update(model).where(model.code == code).values(code=id))
        elif action == "expose":  # gavel adopts the transaction before the program gets the driver.
            self.trace.append(session.connection({"mapper": model}).connection.is_valid)
        elif action == "flush":
            session.flush()
        elif action == "hook":
            event.listen(session, "before_commit", lambda _: self.work(step._replace(action="add")), once=True)
        else:
            rows = session.scalars(select(model).order_by(model.id)).all()
            self.loaded += rows
            self.trace.append([(row.id, row.code) for row in rows])
            if rows and action == "change":
                rows[id % len(rows)].code = code - 2  # A negative code fails at the flush.
            elif rows and action == "delete":
                session.delete(rows[id % len(rows)])

    def control(self, step: Step) -> None:
        session, action = self.session, step.action
        if action == "raise":
            raise ProgramError
        if action == "veto":
            event.listen(session, "before_commit", lambda _: self.control(step._replace(action="raise")), once=True)
        elif action == "open":
            session.begin_nested()
        elif action in ("savepoint", "begin"):
            with session.begin(nested=action == "savepoint"):
                self.run(step.body)
        elif action == "try":
            with self.catch(rolls_back=True):
                self.run(step.body)
        elif action == "recover":
            savepoint = session.begin_nested()
            with self.catch(rolls_back=False), savepoint:
                self.run(step.body)
        else:
            getattr(session, action)()


class Comparison(Shop):
    def run_alone(self, seed: int, session: orm.Session, invoices_at: int) -> list[object]:
        run = Run(session, EVENTS)
        for step in generate(random.Random(seed), (*ALL, "recover"), 25):
            with run.catch(rolls_back=True):
                run.run([step])
            states = [(inspect(row).persistent, inspect(row).expired) for row in run.added]
            run.trace.append((read_rows(invoices_at), session.in_transaction(), session.is_active, states))
        return run.trace

    def run_in_block(self, seed: int, session: orm.Session, invoices_at: int) -> list[object]:
        """A block with commit() calls is compared with begin() and flush() calls."""
        run, rng = Run(session, ("after_commit", "after_rollback")), random.Random(seed)
        actions = ("add", "add", "insert", "change", "read", "commit" if invoices_at else "flush")
        for _ in range(3):
            steps = generate(rng, (*actions, "recover"), 5)
            with run.catch(rolls_back=False), self.open_block() if invoices_at else session.begin():
                run.run([Step("read", Invoice, 0, 0, []), *map(remove_hooks, steps)])
            run.trace.append(read_rows(invoices_at))
        return ["flush" if entry == "commit" else entry for entry in run.trace]

    @contextlib.contextmanager
    def open_block(self) -> Iterator[None]:
        tx = self.client.transaction()
        with contextlib.ExitStack() as stack:
            if self.engines[0].dialect.is_async:
                util.await_only(tx.__aenter__())
                stack.push(lambda *error: util.await_only(tx.__aexit__(*error)))
            else:
                stack.enter_context(tx)
            yield

    def compare(self, driver: str, first_seed: int, *, plain_commit: bool = True) -> None:
        self.connect(driver, plain_commit=plain_commit)
        plain = create_async_engine(url(A, driver)).sync_engine if "async" in driver else create_engine(url(A, driver))
        for seed in range(first_seed, first_seed + SEEDS):
            for program in self.run_alone, self.run_in_block:
                with self.subTest(program.__name__, seed=seed), self.assertNoLogs("gavel", "WARNING"):
                    traces = []
                    for invoices_at, session in enumerate((orm.Session(plain), self.Session())):
                        with session:
                            clear_tables()
                            traces.append(program(seed, session, invoices_at))
                    self.assertEqual(*traces)
                    self.assertEqual([engine.pool.checkedout() for engine in self.engines], [0, 0])
        for engine in plain, *self.binds.values():
            engine.dispose()


class Differential(Comparison):
    def test_psycopg(self) -> None:
        self.compare("psycopg", 0)

    def test_psycopg2(self) -> None:
        self.compare("psycopg2", 10_000)

    def test_asyncpg(self) -> None:
        run_in_greenlet(lambda: self.compare("asyncpg", 20_000))

    def test_psycopg_for_asyncio_without_plain_commit(self) -> None:
        run_in_greenlet(lambda: self.compare("psycopg_async", 30_000, plain_commit=False))


def remove_hooks(step: Step) -> Step:
    """flush() runs no before_commit listener."""
    return step._replace(body=[remove_hooks(inner) for inner in step.body if inner.action != "hook"])
