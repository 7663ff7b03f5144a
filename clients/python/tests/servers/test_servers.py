"""Concurrent requests change the same rows, under each supported server."""

from __future__ import annotations

import http.client
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from banks import Banks

BURSTS, CALLERS = 3, 6
GUNICORN = "gunicorn --workers 2 --timeout 0 --bind fd://{} "


class Servers(Banks):
    def check(self, command: str, driver: str = "psycopg") -> None:
        def request(_: int) -> bytes:
            connection = http.client.HTTPConnection("127.0.0.1", listener.getsockname()[1], timeout=60)
            self.addCleanup(connection.close)
            connection.request("GET", f"/{self.account}")
            return connection.getresponse().read()

        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        home = self.enterContext(tempfile.TemporaryDirectory())  # gunicorn creates its control socket there.
        server = subprocess.Popen(
            [sys.executable, "-m", *command.format(listener.fileno()).split(), "bank_app:wsgi"],
            cwd=Path(__file__).parent, env={**os.environ, "DRIVER": driver, "HOME": home, "XDG_RUNTIME_DIR": home},
            pass_fds=[listener.fileno()], start_new_session=True,
        )  # fmt: skip
        self.addCleanup(server.wait)
        self.addCleanup(os.killpg, server.pid, signal.SIGKILL)
        with ThreadPoolExecutor(CALLERS) as callers:
            for _ in range(BURSTS):
                self.assertEqual(list(callers.map(request, range(CALLERS))), [b"moved"] * CALLERS)
                time.sleep(0.5)  # gavel's idle threads end, so the next burst starts them again.
        self.assertEqual(self.changes(), (-BURSTS * CALLERS, BURSTS * CALLERS))

    def test_gunicorn_sync(self) -> None:
        self.check(GUNICORN + "--preload")

    def test_gunicorn_gthread(self) -> None:
        self.check(GUNICORN + "--preload --threads 4")

    def test_gevent_with_psycopg(self) -> None:
        self.check(GUNICORN + "--worker-class gevent")

    def test_gevent_with_blocking_psycopg2(self) -> None:
        self.check(GUNICORN + "--worker-class gevent", "psycopg2")

    def test_gevent_after_preload(self) -> None:
        self.check(GUNICORN + "--worker-class gevent --preload", "psycogreen")

    def test_gevent_after_preload_with_psycopg(self) -> None:
        self.check(GUNICORN + "--worker-class gevent --preload")

    def test_uvicorn(self) -> None:
        self.check("uvicorn --workers 2 --interface wsgi --fd {}")
