"""The KeepAlive calls, as a coordinator's socket sees them."""

import json
import socket
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from http.client import parse_headers
from pathlib import Path
from typing import Any
from unittest import mock

import gavel
from gavel._transport import keepalive
from gavel._transport.coordinators import Timeouts

ID = "951f3215-e3de-80c0-8000-0012cce7b3a4"
FORKING_PROGRAM = """
import os, sys, gavel
from gavel._transport.coordinators import Timeouts
coordinators = gavel.connect(url=sys.argv[1])._service.coordinators
coordinators.call("BeginTransaction", {}, Timeouts(60, 0, 0))
input()
if not os.fork():
    coordinators.call("BeginTransaction", {}, Timeouts(60, 0, 0))
    sys.stdin.read()
os._exit(0)
"""


class TestKeepAlive(unittest.TestCase):
    def accept(self, server: socket.socket) -> tuple[socket.socket, str, Any]:
        connection, _ = server.accept()
        self.addCleanup(connection.close)
        connection.settimeout(60)
        with connection.makefile("rb") as stream:
            stream.readline()
            headers = parse_headers(stream)
            return connection, headers["Gavel-Call"], json.loads(stream.read(int(headers["Content-Length"])))

    def begin(self, server: socket.socket, timeout: str = "600s") -> tuple[socket.socket, str]:
        """Answers a Begin, and returns the connection and the client of the KeepAlive that follows."""
        connection, call, _ = self.accept(server)
        body = json.dumps({"transactionId": ID, "timeout": timeout})
        head = f"HTTP/1.1 200 OK\r\nGavel-Call: {call}\r\nContent-Length: {len(body)}\r\n\r\n"
        connection.sendall((head + body).encode())
        held, _, request = self.accept(server)
        self.assertEqual(request["client"], call.split("/")[0])
        return held, request["client"]

    @mock.patch.multiple(keepalive, _TIMEOUT=600, _OVERLAP_AFTER=600)
    def test_close_ends_the_call_of_an_idle_client(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as executor:
            server.settimeout(60)
            with gavel.connect(url=f"http://127.0.0.1:{server.getsockname()[1]}") as client:
                begun = executor.submit(self.begin, server, "0s")
                client._coordinators.call("BeginTransaction", {}, Timeouts(60, 0, 0))
                held, _ = begun.result()
            self.assertEqual(held.recv(1), b"")

    def test_forked_child_does_not_hide_the_death_of_its_parent(self) -> None:
        program = "from gavel._transport import keepalive as k; k._TIMEOUT = k._OVERLAP_AFTER = 600" + FORKING_PROGRAM
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.settimeout(60)
            command = [sys.executable, "-c", program, f"http://127.0.0.1:{server.getsockname()[1]}"]
            with subprocess.Popen(command, stdin=subprocess.PIPE, cwd=Path(gavel.__file__).parents[1]) as process:
                held, parent = self.begin(server)
                assert process.stdin
                process.stdin.write(b"\n")
                process.stdin.flush()
                _, child = self.begin(server)
                self.assertNotEqual(child, parent)
                self.assertEqual(held.recv(1), b"")


if __name__ == "__main__":
    unittest.main()
