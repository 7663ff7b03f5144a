"""A coordinator that gives prepared answers, and remembers what it was asked."""

from __future__ import annotations

import contextlib
import json
import socket
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

ID = "951f3215-e3de-80c0-8000-0012cce7b3a4"
COMMITTED = (200, {"transaction": {"transactionId": ID, "outcome": "OUTCOME_COMMITTED"}})
#: The connection ends without an answer.
LOST: tuple[int, dict[str, Any]] = (0, {})


def error(status: int, code: str, reason: str, **about: str) -> tuple[int, dict[str, Any]]:
    info = {"reason": reason, "domain": "gavel.v1", "metadata": {"transaction_id": ID, **about}}
    return status, {"code": code, "message": reason, "details": [{"type": "google.rpc.ErrorInfo", "debug": info}]}


STANDBY = error(503, "unavailable", "STANDBY")
ABORTED = error(409, "aborted", "PARTICIPANT_VOTED_NO", retryable="true", resource="bank_a", sqlstate="40001")
HEURISTIC = error(500, "data_loss", "HEURISTIC_OUTCOME", outcome="HEURISTIC_MIXED")
FORBIDDEN = error(403, "permission_denied", "PERMISSION_DENIED")


def begun(**more: Any) -> tuple[int, dict[str, Any]]:
    branches = [{"branch": i, "resource": r, "preparedName": f"g.{i}"} for i, r in enumerate(("bank_a", "bank_b"), 1)]
    return 200, {"transactionId": ID, "branches": branches, **more}


class Coordinator:
    """Serves the answers one after the other, and the last one again."""

    def __init__(self, *answers: tuple[int, dict[str, Any]]) -> None:
        self.answers = list(answers)
        self.calls: list[tuple[str, dict[str, Any]]] = []
        self.tokens: list[str | None] = []
        self.hosts: list[str | None] = []
        self.next_begins: list[str | None] = []
        #: Runs before each answer, with the name of the method.
        self.on_call: Callable[[str], object] = lambda _: None
        outer = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self) -> None:
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                outer.calls.append((self.path.rsplit("/", 1)[1], body))
                outer.tokens.append(self.headers["Authorization"])
                outer.hosts.append(self.headers["Host"])
                outer.next_begins.append(self.headers["Gavel-Next-Begin"])
                outer.on_call(outer.calls[-1][0])
                status, answer = outer.answers.pop(0) if len(outer.answers) > 1 else outer.answers[0]
                if status == 0:
                    self.connection.shutdown(socket.SHUT_RDWR)
                    self.close_connection = True
                    return
                text = json.dumps(answer).encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(text)))
                with contextlib.suppress(ConnectionError):  # The client may have hung up.
                    self.end_headers()
                    self.wfile.write(text)

            def log_message(self, *_: object) -> None:
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.daemon_threads = True
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.01,))
        self._thread.start()

    def methods(self) -> list[str]:
        return [method for method, _ in self.calls]

    def __enter__(self) -> Coordinator:
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()
