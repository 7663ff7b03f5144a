"""Is at_mysql.py for banks that have opted in as delegates."""

from __future__ import annotations

import collections
import contextlib
import importlib
import os
import uuid
import warnings
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

from at_mysql import DRIVER, add_row, await_end, kill_session
from banks import NAMES
from driver.library import parse_mysql_url
from shop import MODELS, OBSERVERS, Invoice, Order, Shop, clear_tables, read_rows
from sqlalchemy import exc, insert, orm, text

import gavel
from gavel._libraries.find_driver import find_driver
from gavel._mysql.ordinary import DelegateTransaction
from gavel._transport.responses import REQUEST_GRANT, CallError

ADD = "INSERT INTO session_order (id) VALUES ({})".format
MODULE: Any = importlib.import_module("MySQLdb" if DRIVER == "mysqldb" else DRIVER)


def run(session: Any, *statements: str, at: Any = Order) -> Any:
    return [session.execute(text(statement), bind_arguments={"mapper": at}) for statement in statements][-1]


def count_commands(connection: Any) -> collections.Counter[str]:
    with connection.cursor() as cursor:
        cursor.execute("SHOW SESSION STATUS WHERE Variable_name LIKE 'Com\\_%' AND Variable_name <> 'Com_show_status'")
        counts = collections.Counter({name: int(value) for name, value in cursor.fetchall()})
    connection.rollback()
    return counts


class Markers(Shop):
    def setUp(self) -> None:
        super().setUp()
        warnings.simplefilter("ignore", DeprecationWarning)
        self.connect(DRIVER)

    def connect_bare(self, name: str = NAMES[0], **options: Any) -> Any:
        return self.enterContext(MODULE.connect(**parse_mysql_url(os.environ[name.upper()]), **options))

    def list_paths(self) -> Iterator[Callable[[], None]]:
        """A session begins with a Committer until the client knows that the resource has opted in."""
        yield self.client._service.delegate_resources.clear
        yield lambda: self.client._service.delegate_resources.update(NAMES)

    def intercept(self, handle: Callable[[str, Any, Callable[[], Any]], Any]) -> Any:
        coordinators = self.client._coordinators
        call = coordinators.call

        def intercepted(method: str, request: Any, *args: Any, **kwargs: Any) -> Any:
            return handle(method, request, lambda: call(method, request, *args, **kwargs))

        return mock.patch.object(coordinators, "call", intercepted)

    def count_at_pool(self, bank: int) -> collections.Counter[str]:
        with contextlib.closing(self.engines[bank].raw_connection()) as pooled:
            return count_commands(pooled.dbapi_connection)

    def test_lone_session_equals_the_plain_session(self) -> None:
        def observe(create: Any, model: Any, script: list[str], commits: bool) -> list[object]:
            results: list[object] = []
            with create() as session:
                for statement in script:
                    try:
                        result = run(session, statement, at=model)
                        results.append(result.all() if result.returns_rows else result.rowcount)
                    except exc.DBAPIError as error:
                        results.append(type(error))
                session.commit() if commits else session.rollback()
            for engine in self.engines:
                engine.dispose()
            results.append([at.execute("SELECT id FROM session_order").fetchall() for at in OBSERVERS])
            clear_tables()
            return results

        scripts = [
            [ADD(1), "DROP TABLE IF EXISTS scratch", ADD(2), "COMMIT", ADD(3), "ROLLBACK", ADD(4)],
            ["LOCK TABLES session_order WRITE", ADD(1), "UNLOCK TABLES", ADD(2), "CALL add_alone()", "USE mysql"],
            ["CREATE TEMPORARY TABLE chosen SELECT 5 AS id", "INSERT INTO session_order (id) SELECT id FROM chosen"],
            ["SET TRANSACTION READ ONLY", ADD(1)],
            [ADD(1), "SET TRANSACTION READ ONLY", ADD(1), "SHOW COUNT(*) ERRORS", "ROLLBACK TO missing", ADD(2)],
        ]
        self.enterContext(self.intercept(lambda method, *_: self.fail(f"a lone session has called {method}")))
        plain = orm.sessionmaker(binds=self.binds)
        for model in MODELS:
            for script, commits in [(script, commits) for script in scripts for commits in (True, False)]:
                expected = observe(plain, model, script, commits)
                for choose_path in self.list_paths():
                    choose_path()
                    self.assertEqual(observe(self.Session, model, script, commits), expected, script)

    def test_guard_is_the_only_extra_statement(self) -> None:
        def count(create: Any, id: int, fails: bool) -> collections.Counter[str]:
            before = self.count_at_pool(0)
            with create.begin() as session:
                run(session, ADD(id), "CALL try_statement('DO 0')")
                if fails:
                    self.assertRaises(exc.IntegrityError, run, session, ADD(id))
            return self.count_at_pool(0) - before

        count(self.Session, 1, True)
        for first, fails in (10, False), (20, True):
            expected = count(orm.sessionmaker(binds=self.binds), first, fails)
            for id, choose_path in enumerate(self.list_paths(), first + 1):
                choose_path()
                self.assertEqual(count(self.Session, id, fails) - expected, {"Com_savepoint": 1})

    def test_only_the_second_database_uses_xa(self) -> None:
        for id, choose_path in enumerate(self.list_paths()):
            for first in 0, 1:
                choose_path()
                before = [self.count_at_pool(bank)["Com_xa_start"] for bank in (0, 1)]
                with self.Session.begin() as session:
                    for model in MODELS[first], MODELS[1 - first]:
                        session.execute(insert(model).values(id=2 * id + first))
                started = [self.count_at_pool(bank)["Com_xa_start"] - before[bank] for bank in (0, 1)]
                self.assertEqual(started, [first, 1 - first])
        self.expect_rows(4, 4)

    def test_lone_branch_with_a_key_commits_once(self) -> None:
        def add(id: int) -> None:
            with self.client.transaction(idempotency_key=key) as tx:
                add_row(tx.join(NAMES[0], connection), id)

        connection, key = self.connect_bare(), uuid.uuid4().hex
        add(1)
        self.assertRaises(gavel.AlreadyCommitted, add, 2)
        self.assertEqual(count_commands(connection)["Com_xa_start"], 0)
        self.expect_rows(1, 0)

    def test_hidden_commit_is_never_a_success_or_a_rollback(self) -> None:
        def transfer(block: Any, early: list[str], late: list[str], raises: bool) -> None:
            with block(), self.Session.begin() as session:
                run(session, ADD(7), *early)
                session.execute(insert(Invoice).values(id=1))
                run(session, *late, ADD(8))
                if raises:
                    raise KeyError

        alone, calls = contextlib.nullcontext, ["CALL try_statement('DROP TABLE IF EXISTS scratch')"]
        cases = [(alone, calls, []), (alone, [], calls), (self.client.transaction, calls, []), (alone, ["COMMIT"], [])]
        cases.append((alone, ["COMMIT"], ["SELECT refuse('40001')"]))  # The conflict would explain the lost guard.
        for choose_path in self.list_paths():
            for case in cases:
                for raises in False, True:
                    choose_path()
                    self.assertRaises(gavel.Heuristic, transfer, *case, raises)
                    self.assertEqual(read_rows(), [((7, None),), ()])
                    clear_tables()
        harmless = ["CALL add_within()", "CALL create_temporary()", "DROP TEMPORARY TABLE t"]
        self.assertRaises(KeyError, transfer, alone, harmless, [], True)
        transfer(alone, [], harmless, False)
        self.expect_rows(3, 1)

    def test_own_block_notices_a_hidden_commit(self) -> None:
        for name, observer in zip(NAMES, OBSERVERS):
            for statement in "CALL add_alone()", "CALL try_statement('SET autocommit = 1')":
                connection = self.connect_bare(name)
                with self.assertRaises(gavel.Heuristic), self.client.transaction() as tx:
                    add_row(tx.join(name, connection), 7)
                    connection.cursor().execute(statement)
                self.assertIn((7,), observer.execute("SELECT id FROM session_order").fetchall())
                clear_tables()

    def test_autocommit_of_a_procedure_commits_no_later_statement(self) -> None:
        for name, observer in zip(NAMES, OBSERVERS):
            for later in ADD(8), "CALL add_within()":
                connection = self.connect_bare(name)
                with self.assertRaises(gavel.Heuristic), self.client.transaction() as tx:
                    add_row(tx.join(name, connection), 7)
                    connection.cursor().execute("CALL try_statement('SET autocommit = 1')")
                    connection.cursor().execute(later)
                self.assertEqual([*observer.execute("SELECT id FROM session_order").fetchall()], [(7,)])
                clear_tables()

    def test_autocommit_left_in_the_pool_is_explained(self) -> None:
        with self.Session.begin() as session:
            run(session, "CALL try_statement('SET autocommit = 1')")
        with self.assertRaisesRegex(ValueError, "procedure"), self.Session.begin() as session:
            run(session, ADD(1))
        self.engines[0].dispose()
        with self.Session.begin() as session:
            run(session, ADD(1))
        self.expect_rows(1, 0)

    def test_text_that_commits_is_refused(self) -> None:
        statements = [
            "COMMIT", "BEGIN", "TRUNCATE session_order", "/* a */ DROP TABLE IF EXISTS scratch", "SET autocommit = 1",
            "LOCK TABLES session_order WRITE", "ANALYZE TABLE session_order", "SET @a = 1, @@autocommit = ON",
        ]  # fmt: skip
        for statement in statements:
            with self.assertRaises(gavel.Aborted), self.Session.begin() as session:
                run(session, ADD(1))
                session.execute(insert(Invoice).values(id=1))
                self.assertRaises(gavel.Aborted, run, session, statement)
            with self.assertRaises(gavel.Aborted), self.client.transaction(), self.Session.begin() as session:
                run(session, ADD(1), statement)
            self.expect_rows(0, 0)

    def test_read_only_resource_keeps_no_early_write(self) -> None:
        def mark_read_only(method: str, request: Any, send: Callable[[], Any]) -> Any:
            response = send()
            for branch in response.get("branches", ()):
                branch["readOnly"] = branch["resource"] == NAMES[0]
            return response

        with self.intercept(mark_read_only), self.assertRaisesRegex(gavel.Aborted, "cannot grant"):
            with self.Session.begin() as session:
                run(session, "SELECT add_order(1)")
                session.execute(insert(Invoice).values(id=1))
        self.expect_rows(0, 0)

    def test_lone_failure_says_that_ddl_has_committed(self) -> None:
        for choose_path in self.list_paths():
            for statement, kept, says in ("DO 0", 0, "none of its"), ("DROP TABLE IF EXISTS scratch", 1, "such as DDL"):
                choose_path()
                with self.assertRaisesRegex(gavel.Aborted, says), self.Session.begin() as session:
                    id = run(session, ADD(1), statement, "SELECT CONNECTION_ID()").scalar()
                    OBSERVERS[0].execute(f"KILL {id}")
                    await_end(id)
                    self.assertRaises(exc.DBAPIError, run, session, ADD(2))
                self.expect_rows(kept, 0)
                clear_tables()

    def test_check_of_a_call_keeps_the_diagnostics(self) -> None:
        for model in MODELS:
            with self.client.transaction(), self.Session.begin() as session:
                call = "CALL try_statement({})".format
                self.assertEqual(run(session, call(repr(ADD(7))), "SELECT ROW_COUNT()", at=model).scalar(), 1)
                self.assertTrue(run(session, call("'DO 1 / 0'"), "SHOW WARNINGS", at=model).all())
                run(session, ADD("8), (9"), call("CONCAT('SET @rows = ', ROW_COUNT())"), at=model)
                self.assertEqual(run(session, "SELECT @rows", at=model).scalar(), 2)

    def test_deadlock_after_a_call_is_a_rollback(self) -> None:
        for joins in False, True:
            with self.assertRaisesRegex(gavel.Aborted, "deadlock"), self.client.transaction() as tx:
                tx.join(NAMES[0]).execute(text("PREPARE deadlock FROM 'ROLLBACK'"))
                tx.join(NAMES[0]).execute(text("CALL try_statement('SET @a = 1')"))
                tx.join(NAMES[0]).execute(text("SELECT ROW_COUNT()" if joins else "DO 0"))
                if joins:
                    tx.join(NAMES[1])
                tx.join(NAMES[0]).execute(text("EXECUTE deadlock"))

    def test_silent_reconnect_is_no_rollback(self) -> None:
        if DRIVER == "pymysql":
            self.skipTest("only mysqlclient reconnects silently")
        self.client._service.delegate_resources.update(NAMES)
        with self.engines[0].connect() as pooled:
            connection = pooled.connection.dbapi_connection
        connection.ping(True)
        with self.assertRaises(gavel.Heuristic), self.Session.begin() as session:
            run(session, "DO 0")
            kill_session(connection)
            run(session, ADD(1))
            session.execute(insert(Invoice).values(id=1))
        self.expect_rows(1, 0)

    def test_own_block_survives_errors_and_settings(self) -> None:
        for name in NAMES:
            connection = self.connect_bare(name, autocommit=True)
            with self.client.transaction() as tx:
                self.assertRaises(connection.Error, tx.join(name, connection).query, "DO missing")
                for statement in "SET @was = @@autocommit", "SET autocommit = 0", "CREATE TEMPORARY TABLE t (n int)":
                    connection.query(statement)
                add_row(connection)
                self.assertRaises(connection.IntegrityError, add_row, connection)
            self.assertTrue(connection.get_autocommit())
        self.assertEqual([at.execute("SELECT id FROM session_order").fetchall() for at in OBSERVERS], [((1,),)] * 2)

    def test_deadlock_before_the_second_join_is_retryable(self) -> None:
        winner = self.connect_bare()
        for choose_path in self.list_paths():
            choose_path()
            with self.assertRaises(gavel.Aborted) as caught, self.Session.begin() as session:
                run(session, ADD(1))
                winner.query(ADD("2), (3), (4), (5), (6), (7), (8"))  # The smaller transaction is the victim.
                with ThreadPoolExecutor(1) as thread:
                    waiting = thread.submit(winner.query, ADD(1))
                    self.assertRaises(exc.OperationalError, run, session, ADD(2))
                waiting.result()
                winner.rollback()
                run(session, ADD(9))
                session.execute(insert(Invoice).values(id=1))
            self.assertEqual((caught.exception.sqlstate, caught.exception.retryable), ("40001", True))
            self.expect_rows(0, 0)

    def test_deadlock_in_a_stream_is_retryable(self) -> None:
        winner, victim = self.connect_bare(), self.connect_bare()
        with self.assertRaises(gavel.Aborted) as caught, self.client.transaction(*NAMES) as tx:
            tx.join(NAMES[0], victim).query(ADD(1))
            winner.query(ADD("2), (3), (4), (5), (6), (7), (8"))  # The smaller transaction is the victim.
            stream = victim.cursor(MODULE.cursors.SSCursor)
            # The first row exceeds the server's buffer, so the result begins before the second row's lock wait.
            stream.execute("SELECT REPEAT('x', 100000) FROM session_order ORDER BY id FOR UPDATE")
            with ThreadPoolExecutor(1) as thread:
                waiting = thread.submit(winner.query, ADD(1))
                self.assertRaises(victim.OperationalError, stream.fetchall)
            waiting.result()
            winner.rollback()
        self.assertEqual((caught.exception.sqlstate, caught.exception.retryable), ("40001", True))
        self.expect_rows(0, 0)

    def test_pending_mode_applies_to_the_block(self) -> None:
        for name in NAMES:
            for autocommit in True, False:
                connection = self.connect_bare(name, autocommit=autocommit)
                for _ in "unidentified", "identified":
                    connection.query("SET TRANSACTION READ ONLY")
                    with self.assertRaises(connection.Error) as caught, self.client.transaction() as tx:
                        add_row(tx.join(name, connection))
                    self.assertEqual(caught.exception.args[0], 1792)
                with self.client.transaction() as tx:
                    tx.join(name, connection).query("DELETE FROM session_order")

    def test_open_transaction_cannot_join(self) -> None:
        connection = self.connect_bare()
        self.client.run(lambda tx: tx.join(NAMES[0], connection))
        add_row(connection)
        with self.assertRaisesRegex(ValueError, "open transaction"), self.client.transaction() as tx:
            tx.join(NAMES[0], connection)
        connection.rollback()
        self.expect_rows(0, 0)

    def test_other_database_fails_at_the_second_join(self) -> None:
        with self.assertRaisesRegex(gavel.Aborted, "database has changed"), self.Session.begin() as session:
            run(session, ADD(1), "USE information_schema")
            session.execute(insert(Invoice).values(id=1))
        self.expect_rows(0, 0)

    def test_reconnect_before_the_block_is_noticed(self) -> None:
        connection = self.connect_bare()
        connection.ping(True)
        for id in 1, 2:
            with self.client.transaction(*NAMES) as tx:
                add_row(tx.join(NAMES[0], connection), id)
            kill_session(connection)
            if DRIVER == "pymysql":  # mysqlclient reconnects within the next statement.
                connection.ping(True)
        self.expect_rows(2, 0)

    def test_reconnect_before_the_commit_is_no_success(self) -> None:
        def reconnect_and_commit(transaction: DelegateTransaction) -> None:
            kill_session(connection)
            # A proxy could replace the session like this, without the library's knowledge.
            vars(transaction._driver)["_connection"] = find_driver(MODULE.connect(**address)).key
            commit(transaction)

        connection, commit = self.connect_bare(), DelegateTransaction.commit
        address = parse_mysql_url(os.environ["BANK_A"])
        self.enterContext(mock.patch.object(DelegateTransaction, "commit", reconnect_and_commit))
        with self.assertRaises(gavel.Aborted), self.client.transaction() as tx:
            add_row(tx.join(NAMES[0], connection))
            tx.join(NAMES[1]).execute(insert(Invoice).values(id=1))
        self.expect_rows(0, 0)

    def test_lost_grant_is_a_proven_rollback(self) -> None:
        def lose_grant(method: str, request: Any, send: Callable[[], Any]) -> Any:
            votes.extend(vote["vote"] for vote in request.get("votes", ()) if vote["branch"] == 1)
            response = send()
            if method == REQUEST_GRANT:
                raise CallError("the reply is lost")
            return response

        votes: list[str] = []
        with self.intercept(lose_grant), self.assertRaises(gavel.Aborted) as caught, self.Session.begin() as session:
            run(session, ADD(1))
            session.execute(insert(Invoice).values(id=1))
        self.assertEqual((caught.exception.retryable, votes), (True, ["VOTE_NO"]))
        self.expect_rows(0, 0)

    def test_coordinator_without_grants_leads_to_xa(self) -> None:
        def hide_grants(method: str, request: Any, send: Callable[[], Any]) -> Any:
            self.assertNotIn("delegate", request)
            response = send()
            for branch in [*response.get("branches", ()), *response.get("next", {}).get("branches", ())]:
                branch.pop("mayDelegate", None)
            return response

        def count_xa(id: int) -> int:
            before = self.count_at_pool(0)["Com_xa_start"]
            with self.Session.begin() as session:
                run(session, ADD(id))
                session.execute(insert(Invoice).values(id=id))
            return self.count_at_pool(0)["Com_xa_start"] - before

        with self.intercept(hide_grants):
            with self.assertRaisesRegex(gavel.Aborted, "cannot grant") as caught:
                count_xa(1)
            self.assertEqual((caught.exception.sqlstate, caught.exception.retryable), ("40001", True))
            self.assertEqual([count_xa(1), count_xa(2)], [1, 1])
        self.client._service.prefetched.close()
        self.assertEqual([count_xa(3), count_xa(4)], [1, 0])
        self.expect_rows(4, 4)
