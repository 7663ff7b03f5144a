"""A relay to PostgreSQL that records the statements of its clients."""

from __future__ import annotations

import contextlib
import re
import socket
import socketserver
import threading
from collections.abc import Iterator
from unittest import mock
from urllib.parse import urlsplit

_PROTOCOL_3 = b"\0\3"


@contextlib.contextmanager
def trace_psycopg() -> Iterator[mock.Mock]:
    """Lets OpenTelemetry trace new connections, without an exporter. Yields the function that starts a span."""
    from opentelemetry.instrumentation.psycopg import PsycopgInstrumentor

    provider, instrumentor = mock.MagicMock(), PsycopgInstrumentor()
    instrumentor.instrument(tracer_provider=provider)
    try:
        yield provider.get_tracer().start_as_current_span
    finally:
        instrumentor.uninstrument()


class Wire(socketserver.ThreadingTCPServer):
    daemon_threads = True
    #: The client's connection is cut when the server has answered a COMMIT.
    loses_commit = False

    def __init__(self, dsn: str) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self._target = urlsplit(dsn)
        self._texts: list[str] = []
        self.port = self.server_address[1]
        self.dsn = dsn.replace(f":{self._target.port}/", f":{self.port}/")
        # psycopg2 holds the GIL during a cancel request, so this process could never relay the request.
        self._no_cancel = mock.patch("gavel._libraries.psycopg2.Psycopg2Driver.cancel")
        self._no_cancel.start()
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def server_close(self) -> None:
        self._no_cancel.stop()
        self.shutdown()
        super().server_close()

    def take_words(self) -> str:
        """Returns the first word of each statement since the last call. A comma separates the messages."""
        texts, self._texts = self._texts, []
        texts = [re.sub(r"/\*.*?\*/", "", text) for text in texts]  # A tracer may add comments.
        return ", ".join(" ".join(part.split()[0] for part in text.split(";") if part.strip()) for text in texts)

    def finish_request(self, request: object, client_address: object) -> None:
        assert isinstance(request, socket.socket)
        server = socket.create_connection((self._target.hostname, self._target.port or 0))
        for sock in request, server:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with server, request.makefile("rb") as client, contextlib.suppress(ConnectionError):
            threading.Thread(target=self._copy_responses, args=[server, request], daemon=True).start()
            head_size = 4  # The first messages have no type.
            while head := client.read(head_size):
                body = client.read(int.from_bytes(head[-4:], "big") - 4)
                if head_size == 5 and head[:1] in b"QP":
                    self._texts.append(body.split(b"\0")[head[:1] == b"P"].decode())
                head_size = 5 if body.startswith(_PROTOCOL_3) else head_size
                server.sendall(head + body)
            server.shutdown(socket.SHUT_WR)

    def _copy_responses(self, server: socket.socket, client: socket.socket) -> None:
        with contextlib.suppress(OSError):  # The other direction has closed the sockets.
            while (data := server.recv(65536)) and not (self.loses_commit and b"COMMIT\0" in data):
                client.sendall(data)
            client.shutdown(socket.SHUT_RDWR)
