"""How the client understands a coordinator. integration/clients has the tests with real databases."""

from __future__ import annotations

import asyncio
import contextvars
import json
import os
import resource
import socket
import subprocess
import sys
import threading
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

from coordinator import ABORTED, COMMITTED, FORBIDDEN, HEURISTIC, ID, LOST, STANDBY, Coordinator, begun, error

import gavel
from gavel import _tasks
from gavel._branch.enlistment import Enlistment
from gavel._postgres import quoting, statements
from gavel._transport import failures, http, responses
from gavel._transport.failures import Failure

DENIED = Failure("bank_a", "42501")
DEBIT = gavel.Statement("bank_a", "UPDATE acct SET bal = bal - $1", [30])


def client(*coordinators: Coordinator, **more: Any) -> gavel.Client:
    """The tests have no database, so even a transaction with one resource must reach the coordinator."""
    return gavel.connect(url=[c.url for c in coordinators], plain_commit=False, **more)


class Deadlock(Exception):
    sqlstate = "40P01"


class TestExecute(unittest.TestCase):
    def test_lost_answer_is_asked_for_with_the_same_key(self) -> None:
        with Coordinator(LOST, STANDBY, COMMITTED) as c:
            self.assertEqual(client(c).execute(DEBIT).id, ID)
        keys = {request["idempotencyKey"] for _, request in c.calls}
        self.assertEqual((len(c.calls), len(keys)), (3, 1))

    def test_repetition_in_a_group_has_no_id(self) -> None:
        with Coordinator(LOST, (200, {"transaction": {"outcome": "OUTCOME_COMMITTED"}})) as c, client(c) as g:
            self.assertEqual(g.execute(DEBIT, group=True).id, "")
            g.execute(DEBIT)
        self.assertEqual([request.get("group") for _, request in c.calls], [True, True, None])

    def test_each_call_has_its_own_key(self) -> None:
        with Coordinator(COMMITTED) as c, client(c) as g:
            g.execute(DEBIT)
            g.execute(DEBIT)
            g.execute(DEBIT, key="order 7")
        keys = [request["idempotencyKey"] for _, request in c.calls]
        self.assertEqual((len(set(keys)), keys[2]), (3, "order 7"))

    def test_refusal_settles_only_a_first_call(self) -> None:
        with Coordinator(FORBIDDEN) as c, self.assertRaises(gavel.Refused) as caught:
            client(c).execute(DEBIT)
        self.assertEqual((len(c.calls), caught.exception.retryable), (1, False))
        with Coordinator(LOST, FORBIDDEN, COMMITTED) as c:
            client(c).execute(DEBIT)
        with Coordinator(LOST, FORBIDDEN) as c, self.assertRaises(gavel.InDoubt) as doubt:
            client(c, patience=0.1).execute(DEBIT, key="order 7", timeout=0.1)
        self.assertEqual(doubt.exception.key, "order 7")

    def test_answers_of_strangers_settle_nothing(self) -> None:
        with Coordinator((403, {"title": "a proxy"}), (404, {}), ABORTED) as c, self.assertRaises(gavel.Aborted):
            client(c).execute(DEBIT)
        self.assertEqual(len(c.calls), 3)

    def test_values(self) -> None:
        row = {"values": [{"int64": "7"}, {"double": "NaN"}, {"bytes": "AQI="}, {"text": "x"}, {"bool": True}, {}]}
        result = {"rowsAffected": "1", "columns": list("abcdef"), "rows": [row]}
        with Coordinator((200, {**COMMITTED[1], "results": [result], "pendingResources": ["bank_b"]})) as c:
            done = client(c).execute(gavel.Statement("bank_a", "…", [None, True, 1 << 40, 0.5, b"\x01", "x"], 1))
        self.assertEqual(done.pending, ("bank_b",))
        (values,) = done.results[0].rows
        self.assertEqual((values[0], *values[2:]), (7, b"\x01\x02", "x", True, None))
        sent = c.calls[0][1]["statements"][0]
        want = [{}, {"bool": True}, {"int64": str(1 << 40)}, {"double": 0.5}, {"bytes": "AQ=="}, {"text": "x"}]
        self.assertEqual((sent["args"], sent["expectRows"]), (want, 1))
        with self.assertRaises(TypeError):
            client(c).execute(gavel.Statement("bank_a", "…", "text"))


class TestTransaction(unittest.TestCase):
    def test_commits_at_the_end_of_the_block(self) -> None:
        with Coordinator(begun(), LOST, COMMITTED) as c, client(c).transaction("bank_a", "bank_b") as tx:
            statements = tx.prepare_statements("bank_a")
        self.assertEqual(c.methods(), ["BeginTransaction", "CommitTransaction", "CommitTransaction"])
        self.assertEqual(c.calls[1][1]["votes"], [{"branch": 2, "vote": "VOTE_READ_ONLY"}])
        self.assertEqual(statements[-1], "PREPARE TRANSACTION 'g.1'")

    def test_handed_out_name_must_be_prepared(self) -> None:
        with Coordinator(begun(), COMMITTED) as c, client(c).transaction("bank_a", "bank_b") as tx:
            self.assertEqual(tx.name("bank_b"), "g.2")
        self.assertEqual(c.calls[1][1]["votes"], [{"branch": 1, "vote": "VOTE_READ_ONLY"}])

    def test_rolls_back_if_the_block_raises(self) -> None:
        with Coordinator(begun(), (200, {})) as c, self.assertRaises(KeyError), client(c).transaction("bank_a"):
            raise KeyError
        self.assertEqual(c.methods(), ["BeginTransaction", "RollbackTransaction"])

    def test_options_are_checked(self) -> None:
        with Coordinator(begun(), (200, {})) as c:
            with self.assertRaisesRegex(ValueError, "must be one of"):
                client(c).transaction(isolation="snapshot")  # type: ignore[arg-type]

    def test_messages_are_checked(self) -> None:
        wrong: list[dict[str, Any]] = [
            {"topic": "a b"}, {"topic": "a\n"}, {"key": "\0"}, {"key": "é" * 513}, {"payload": bytes(1_000_001)},
            {"headers": {"a b": ""}}, {"headers": {"Gavel_id": ""}}, {"headers": {"a": "\r"}},
            {"headers": {"a": "x" * 16384}},
        ]  # fmt: skip
        with Coordinator(begun(), COMMITTED) as c, client(c).transaction("bank_a") as tx:
            for fault in wrong:
                with self.subTest(fault=list(fault)), self.assertRaisesRegex(ValueError, "must|reserved"):
                    tx.publish("bank_a", **{"topic": "t", "payload": b"", **fault})
            with self.assertRaisesRegex(ValueError, "tx.join first"):
                tx.publish("bank_a", "t", b"")

    def test_waits_for_slots_before_it_prepares(self) -> None:
        with Coordinator(begun(ask=True), begun(), COMMITTED) as c, client(c).transaction("bank_a") as tx:
            tx.prepare_statements("bank_a")
        self.assertEqual(
            c.calls[1], ("EnlistBranch", {"transactionId": ID, "resources": ["bank_a"], "preparing": True})
        )

    def test_outcomes(self) -> None:
        for answers, kind in (
            ([ABORTED], gavel.Aborted),
            ([HEURISTIC], gavel.Heuristic),
            ([LOST], gavel.InDoubt),
            ([FORBIDDEN], gavel.InDoubt),
            ([error(404, "not_found", "TRANSACTION_NOT_FOUND"), outcome("ROLLED_BACK")], gavel.Aborted),
            ([FORBIDDEN, outcome("UNKNOWN"), outcome("HEURISTIC_HAZARD")], gavel.Heuristic),
        ):
            with self.subTest(kind=kind, answers=answers), Coordinator(begun(), *answers) as c:
                try:
                    with client(c, patience=0.5).transaction("bank_a"):
                        pass
                    self.fail("committed")
                except gavel.Error as e:
                    self.assertEqual((type(e), e.id), (kind, ID))
        with Coordinator(begun(), FORBIDDEN, outcome("COMMITTED")) as c, client(c).transaction("bank_a"):
            pass

    def test_can_be_used_once(self) -> None:
        with Coordinator(begun(), COMMITTED) as c:
            with client(c).transaction("bank_a") as tx:
                tx.commit()
            self.assertEqual(len(c.calls), 2)
            with self.assertRaises(RuntimeError), tx:
                pass
            with self.assertRaises(RuntimeError):
                tx.commit()


class TestRun(unittest.TestCase):
    def test_repeats_retryable_errors(self) -> None:
        def work(_: gavel.Transaction) -> int:
            if len(c.calls) == 1:
                raise Deadlock
            return len(c.calls)

        with Coordinator(begun(), (200, {}), begun(), ABORTED, begun(), COMMITTED) as c:
            self.assertEqual(client(c).run(work, "bank_a"), 5)

    def test_refuses_a_coroutine_function(self) -> None:
        async def work(_: object) -> None:
            pass

        with Coordinator(begun(), (200, {})) as c, self.assertRaisesRegex(TypeError, "run_async"):
            client(c).run(work, "bank_a").close()
        self.assertEqual(c.methods(), ["BeginTransaction", "RollbackTransaction"])


class TestAsyncio(unittest.IsolatedAsyncioTestCase):
    async def test_cancellation_during_the_commit_waits_for_the_outcome(self) -> None:
        loop = asyncio.get_running_loop()
        seen: list[gavel.AsyncTransaction] = []

        async def transfer() -> BaseException | None:
            try:
                async with client(c).transaction("bank_a") as tx:
                    seen.append(tx)
            except asyncio.CancelledError as cancelled:
                return cancelled.__cause__
            return AssertionError("the cancellation was lost")

        async def cancel() -> None:
            task.cancel()

        def on_call(method: str) -> None:
            if method == "CommitTransaction":  # This also shows that the loop runs during the call.
                asyncio.run_coroutine_threadsafe(cancel(), loop).result(60)

        for answer, cause in (COMMITTED, type(None)), (HEURISTIC, gavel.Heuristic):
            with Coordinator(begun(), answer) as c:
                c.on_call = on_call
                task = asyncio.create_task(transfer())
                self.assertIsInstance(await task, cause)
            self.assertEqual(seen[-1].committed, answer is COMMITTED)

    async def test_token_function_runs_in_the_context_of_the_caller(self) -> None:
        user, renewed = contextvars.ContextVar("user", default="other"), threading.Event()
        user.set("bob")
        answer = begun(**COMMITTED[1], lock={"token": "7", "left": "3s"})
        with Coordinator(answer) as c, client(c, token=user.get) as g:
            c.on_call = lambda method: renewed.set() if method == "RenewLock" else None
            async with g.transaction("bank_a"):
                pass
            async with g.lock("report", ttl=3):
                await asyncio.to_thread(renewed.wait, 60)
        self.assertEqual(set(c.tokens), {"Bearer bob"})

    async def test_rollback_that_is_not_awaited_prevents_the_commit(self) -> None:
        with Coordinator(begun(), (200, {})) as c, self.assertRaises(gavel.Aborted):
            async with client(c).transaction("bank_a") as tx:
                tx.rollback().close()
        self.assertEqual(c.methods(), ["BeginTransaction", "RollbackTransaction"])

    async def test_cancelled_wait_for_a_lock_gives_it_back(self) -> None:
        loop, released = asyncio.get_running_loop(), threading.Event()

        def on_call(method: str) -> None:
            if method == "AcquireLock":
                loop.call_soon_threadsafe(task.cancel)
                released.wait(60)
            released.set()

        with Coordinator(GRANTED) as c:
            c.on_call = on_call
            task = asyncio.create_task(client(c).lock("report", wait=600).__aenter__())
            with self.assertRaises(asyncio.CancelledError):
                await task
            await asyncio.to_thread(released.wait, 60)
        self.assertEqual(c.methods()[:2], ["AcquireLock", "ReleaseLock"])


GRANTED = (200, {"lock": {"token": "7", "left": "600s"}})


class TestLock(unittest.TestCase):
    def test_is_lost_with_its_block(self) -> None:
        with Coordinator(GRANTED, (200, {})) as c, client(c).lock("report") as lock:
            self.assertEqual((lock.token, lock.lost), (7, False))
            late = contextvars.copy_context()
        self.assertTrue(lock.lost)
        with Coordinator(begun(), (200, {})) as c, self.assertRaises(gavel.LockLost):
            late.run(client(c).run, lambda _: None, "bank_a")
        self.assertEqual(c.methods(), ["BeginTransaction", "RollbackTransaction"])

    def test_refuses_work_that_would_not_check_the_token(self) -> None:
        with Coordinator(GRANTED, begun(), COMMITTED) as c, client(c).lock("report"), client(c).transaction() as tx:
            with self.assertRaisesRegex(RuntimeError, "use tx.join"):
                tx.begin_statements("bank_a")
            with self.assertRaisesRegex(RuntimeError, "take the lock before"), client(c).lock("other"):
                pass

    def test_wait_for_a_fence_has_the_tag_and_the_time_limit(self) -> None:
        scope = mock.Mock(id=ID, deadline=0, locks=[mock.Mock(token=7)])
        scope.locks[0].name = "report"
        guard = "; ".join(statements.Statements(scope, Enlistment({}, None)).set_guard())
        self.assertRegex(guard, "statement_timeout.*pg_advisory_xact_lock_shared.*check_fence")

    def test_refuses_to_wait_for_itself(self) -> None:
        with Coordinator(GRANTED) as c, client(c).lock("report"):
            with self.assertRaisesRegex(RuntimeError, "already held"), client(c).lock("report"):
                pass


def outcome(word: str) -> tuple[int, dict[str, Any]]:
    return 200, {"transaction": {"transactionId": ID, "outcome": f"OUTCOME_{word}"}}


class TestCoordinators(unittest.TestCase):
    def test_follows_the_owner(self) -> None:
        with Coordinator(STANDBY) as standby, Coordinator(COMMITTED) as owner:
            g = client(standby, owner, token="secret")
            g.wait(ID)
            g.wait(ID)
        self.assertEqual((len(standby.calls), len(owner.calls)), (1, 2))
        self.assertEqual(owner.tokens, ["Bearer secret"] * 2)
        with Coordinator(COMMITTED) as c:
            client(owner, c).execute(DEBIT)  # the first one does not listen any longer

    def test_late_refusal_of_a_standby_still_leads_to_the_owner(self) -> None:
        with Coordinator(STANDBY) as standby, Coordinator(COMMITTED) as owner:
            client(standby, owner, connect_timeout=0.001).execute(DEBIT)
            with self.assertRaises(gavel.Refused):
                client(standby, standby, connect_timeout=0.001).execute(DEBIT)
        self.assertEqual((len(standby.calls), len(owner.calls)), (3, 1))

    def test_lost_answer_after_a_late_refusal_is_asked_for_again(self) -> None:
        with Coordinator(STANDBY) as standby, Coordinator(LOST, COMMITTED) as owner:
            self.assertEqual(client(standby, owner, connect_timeout=0.001).execute(DEBIT).id, ID)

    def test_connections_of_programs_with_many_files(self) -> None:
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(4096, limits[1]), limits[1]))
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        files = [os.dup(0) for _ in range(1024)]
        try:
            with Coordinator(COMMITTED) as c, client(c) as g:
                g.execute(DEBIT)
                self.assertEqual(g.execute(DEBIT).id, ID)
        finally:
            for file in files:
                os.close(file)

    def test_call_that_nobody_received_is_refused(self) -> None:
        with Coordinator(COMMITTED) as c:
            pass
        with self.assertRaises(gavel.Refused) as caught:
            client(c, connect_timeout=0.1).execute(DEBIT)
        self.assertTrue(caught.exception.retryable)

    def test_call_is_retried_while_the_token_is_missing(self) -> None:
        token = mock.Mock(side_effect=["first\n", OSError(), "", "second"])
        with Coordinator(COMMITTED) as c, client(c, token=token) as g:
            g.execute(DEBIT)
            g.execute(DEBIT)
            self.assertEqual(c.tokens, ["Bearer first", "Bearer second"])
            with self.assertRaisesRegex(gavel.Refused, "token function"):
                client(c, token=mock.Mock(side_effect=OSError), connect_timeout=0.01).execute(DEBIT)

    def test_outcome_of_another_transaction_is_ignored(self) -> None:
        others = [json.loads(json.dumps(answer).replace(ID, "other")) for answer in (COMMITTED, ABORTED)]
        with Coordinator(begun(), *others, COMMITTED) as c, client(c).transaction("bank_a"):
            pass
        self.assertEqual(c.methods().count("CommitTransaction"), 3)

    def test_connection_is_not_reused_after_an_interim_response(self) -> None:
        near, far = socket.socketpair()
        with near, far:
            far.sendall(b"HTTP/1.1 103 Early Hints\r\n\r\n")
            self.assertEqual(http._read_response(near), (103, b"", False))

    def test_gateway_cannot_grant_a_lock_or_pass_a_barrier(self) -> None:
        for method in "AcquireLock", "RenewLock", "AwaitCommits", "EnlistBranch", "GetTransaction":
            with self.subTest(method), self.assertRaises(responses.CallError):
                responses.decode_response(method, 200, b'{"status": "maintenance"}', "")

    def test_every_framing_of_a_response_is_read(self) -> None:
        for rest, is_reusable in (
            (b"Date: x\r\ncontent-length: 2\r\n\r\n{}", True),
            (b"Content-Length: 2\r\nConnection: close\r\n\r\n{}", False),
            (b"Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n", True),
            (b"\r\n{}", False),
        ):
            near, far = socket.socketpair()
            with far:
                far.sendall(b"HTTP/1.1 200 OK\r\n" + rest)
            with self.subTest(rest), near:
                self.assertEqual(http._read_response(near), (200, b"{}", is_reusable))

    def test_settings(self) -> None:
        for url in ("localhost:7441", "ftp://localhost", ""):
            with self.subTest(url=url), self.assertRaises(ValueError):
                gavel.connect(url=[url])


@mock.patch("gavel._transport.prefetch.TTL", 600)
@mock.patch("gavel._transport.service.TTL", 600)
class TestPrefetch(unittest.TestCase):
    def prefetch(self, c: Coordinator, g: gavel.Client) -> None:
        c.answers = [begun(), COMMITTED, begun(), (200, {**COMMITTED[1], "next": begun()[1]}), begun(**COMMITTED[1])]
        for _ in range(2):
            g.run(lambda _: None, "bank_a")
        self.assertEqual([header is not None for header in c.next_begins], [False, False, False, True])
        c.calls.clear()

    def test_child_of_a_fork_begins_its_own_transaction(self) -> None:
        with Coordinator() as c, client(c) as g:
            self.prefetch(c, g)
            if not (child := os.fork()):
                try:
                    g.run(lambda _: None, "bank_a")
                finally:
                    os._exit(0)
            os.waitpid(child, 0)
            g.run(lambda _: None, "bank_a")
        self.assertEqual(c.methods(), ["BeginTransaction", "CommitTransaction", "CommitTransaction"])

    def test_fork_without_hooks_shares_no_transaction_or_worker(self) -> None:
        with Coordinator() as c, client(c) as g:
            self.prefetch(c, g)
            with mock.patch("os.getpid", return_value=0):
                g.run(lambda _: None, "bank_a")
        self.assertEqual(c.methods(), ["BeginTransaction", "CommitTransaction"])
        _tasks._idle_workers.append(mock.Mock())  # Its thread has not survived the fork.
        with mock.patch("os.getpid", return_value=-1):
            self.assertEqual(_tasks.run_in_thread(int).result(60), 0)

    def test_grpc_port_is_refused_with_the_cure(self) -> None:
        def answer() -> None:
            with server.accept()[0] as connection:
                connection.recv(65536)
                connection.sendall(bytes.fromhex("000000040000000000"))

        with socket.create_server(("127.0.0.1", 0)) as server:
            _tasks.run_in_thread(answer)
            with self.assertRaisesRegex(gavel.Refused, "HTTP address") as caught:
                gavel.connect(url=f"http://127.0.0.1:{server.getsockname()[1]}").run(lambda _: None, "bank_a", "bank_b")
        self.assertFalse(caught.exception.retryable)

    def test_child_of_a_fork_needs_no_mutex_of_its_parent(self) -> None:
        coordinators = gavel.connect(url="http://unused.invalid")._coordinators
        _tasks.run_in_thread(coordinators._mutex.get().acquire).result(60)
        with mock.patch("os.getpid", return_value=-2):
            self.assertTrue(coordinators._mutex.get().acquire(blocking=False))

    def test_transaction_of_another_token_is_returned_unused(self) -> None:
        token = mock.Mock(return_value="first")
        with Coordinator() as c, client(c, token=token) as g:
            self.prefetch(c, g)
            token.return_value = "second"
            g.run(lambda _: None, "bank_a")
        self.assertEqual(c.methods(), ["BeginTransaction", "CommitTransaction", "RollbackTransaction"])
        self.assertEqual(c.calls[-1][1], {"transactionId": ID, "unused": True})


class TestLoginInURL(unittest.TestCase):
    def test_login_is_neither_sent_nor_shown(self) -> None:
        with Coordinator(LOST) as c, self.assertRaises(gavel.InDoubt) as caught:
            gavel.connect(url=c.url.replace("//", "//alice:se@cret@")).wait(ID, patience=0)
        self.assertIn(c.url, str(caught.exception))
        with Coordinator(COMMITTED) as c, gavel.connect(url=c.url.replace("//", "//alice:se@cret@")) as client:
            client.wait(ID)
        self.assertEqual((c.hosts, c.tokens), ([c.url.removeprefix("http://")], [None]))

    def test_invalid_url_is_shown_without_its_login(self) -> None:
        for login in "a:secret", "ftp://a:secret", "http://a:secret", "https://a:secret/1", "https://a:secret,1":
            with self.subTest(login), self.assertRaisesRegex(ValueError, "url must") as caught:
                gavel.connect(url=f"{login}@host", tls="certs")
            self.assertNotIn("secret", str(caught.exception))


class TestCertificates(unittest.TestCase):
    def test_missing_authority_file_is_named(self) -> None:
        with self.assertRaisesRegex(FileNotFoundError, r"ca\.pem"):
            gavel.connect(url="https://host", tls=Path(__file__).parent)


class TestPackage(unittest.TestCase):
    def test_sql_arguments_match_the_common_vectors(self) -> None:
        vectors = json.loads((Path(__file__).resolve().parents[2] / "testdata" / "branch_sql.json").read_bytes())
        for v in vectors["tags"]:
            self.assertEqual(list(statements.tag_keys(v["transactionId"])), v["keys"])
        for v in vectors["limits"]:
            self.assertEqual(f"{statements.server_limit(v['leftMillis'])}ms", v["limit"])
        for v in vectors["identities"]:
            self.assertEqual(statements.registered_identity(v["branch"]), v["registered"])
        for v in vectors["evidence"]:
            self.assertEqual(statements.encode_evidence(v["check"], v["position"]), v["evidence"])
        for v in vectors["substitutions"]:
            self.assertEqual(quoting.substitute(v["text"], *v["literals"]), v["sql"])


@mock.patch.multiple(failures, _BATCH_DELAY=600, _CLOSE_TIMEOUT=600, _REPORT_TIMEOUT=600)
class TestFailureReports(unittest.TestCase):
    def test_close_sends_one_bounded_batch_once(self) -> None:
        with Coordinator(STANDBY) as standby, Coordinator(LOST) as owner, Coordinator(STANDBY) as other:
            with gavel.connect(url=[standby.url, owner.url, other.url]) as client:
                generation = client._coordinators.get_generation()
                for failure in DENIED, *(Failure(f"bank_{i}", "") for i in range(100)), DENIED:
                    client._service.failures.record(failure, has_id=True)
        ((_, report),) = owner.calls
        self.assertEqual(report["failures"][0], {"resource": "bank_a", "sqlstate": "42501", "count": 2, "begun": 2})
        self.assertEqual((len(report["failures"]), other.calls), (64, []))
        self.assertEqual(client._coordinators.get_generation(), generation)

    def test_child_of_a_fork_reports_only_its_own_failures(self) -> None:
        with Coordinator((200, {})) as owner, gavel.connect(url=owner.url) as client:
            client._service.failures.record(DENIED, has_id=False)
            if not (child := os.fork()):
                try:
                    client._service.failures.record(DENIED, has_id=False)
                    client.close()
                finally:
                    os._exit(0)
            os.waitpid(child, 0)
        self.assertEqual([report["failures"][0]["count"] for _, report in owner.calls], [1, 1])

    def test_pending_report_does_not_keep_the_process_alive(self) -> None:
        program = (
            "import sys, gavel; from gavel._transport import failures; failures._BATCH_DELAY = 3600\n"
            "gavel.connect(url=sys.argv[1])._service.failures.record(failures.Failure('bank_a', ''), has_id=False)"
        )
        with Coordinator(LOST) as owner:
            subprocess.run([sys.executable, "-c", program, owner.url], check=True, timeout=120)


if __name__ == "__main__":
    unittest.main()
