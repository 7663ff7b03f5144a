"""HTTP/1.1 connections to one coordinator."""

from __future__ import annotations

import _socket
import contextlib
import copy
import http.client
import io
import os
import re
import socket
import ssl
import struct
import threading
import time
from collections.abc import Iterator
from typing import Any, cast
from urllib.parse import SplitResult, quote, urlsplit

from .._threads import await_readable, must_keep_thread
from .credentials import TLS, Certificates
from .responses import CallError

# In seconds. A machine that is down does not refuse connections.
_CONNECT_TIMEOUT = 3.0
# How long a wait for the coordinator may block other greenlets, in seconds. KeepAlive needs them.
_MAX_HOLD = 2
# The alerts of a server that does not accept the client's certificate. The server has not read the request.
_CERTIFICATE_ALERTS = ("CERTIFICATE", "UNKNOWN_CA", "ACCESS_DENIED")

_READ_SIZE = 8192
# A server of HTTP/2 starts with a SETTINGS frame.
_SETTINGS_FRAME = re.compile(rb"\x00..\x04\x00{5}", re.S)
# A coordinator with TLS sends this response to plain HTTP, without running the request.
_TLS_REQUIRED = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server"
_OTHER_HEADERS = rb"(?:(?!Content-Length|Transfer-Encoding|Connection)[^\r\n]+\r\n)*"
# The head of a coordinator's usual response. http.client parses all others, which takes several times as long.
_SIMPLE_HEAD = re.compile(
    rb"HTTP/1\.1 200 OK\r\n%bContent-Length: (\d{1,9})\r\n%b\r\n" % (_OTHER_HEADERS, _OTHER_HEADERS), re.I
)


class _WrongAddressError(Exception):
    pass


class Cancellation:
    """Lets another thread end a call. The coordinator notices that the connection is closed."""

    def __init__(self) -> None:
        self._mutex = threading.Lock()
        self._event = threading.Event()
        self.is_cancelled, self.wait = self._event.is_set, self._event.wait
        self._socket: socket.socket | None = None

    def cancel(self) -> None:
        with self._mutex:
            self._event.set()
            if self._socket is not None:
                _shut_down(self._socket)

    @contextlib.contextmanager
    def watch(self, sock: socket.socket) -> Iterator[None]:
        with self._mutex:
            if self._event.is_set():
                raise ConnectionAbortedError("the call was given up")
            self._socket = sock
        try:
            yield
        finally:
            with self._mutex:
                self._socket = None


class Attempt:
    """One attempt of a call. Another thread can abandon the attempt until its response starts."""

    def __init__(self, id: str) -> None:
        self.id, self.started = id, time.monotonic()
        self.is_absent = self.is_abandoned = False
        #: The response has repeated the id, so the coordinator offers KeepAlive.
        self.is_tracked = False
        self._mutex = threading.Lock()
        self._socket: socket.socket | None = None

    @property
    def number(self) -> str:
        return self.id.partition("/")[2]

    def set_socket(self, sock: socket.socket | None) -> None:
        with self._mutex:
            self._socket = sock

    def abandon(self) -> None:
        with self._mutex:
            if self._socket is not None:
                self.is_abandoned = True
                _shut_down(self._socket)

    def close_inherited(self) -> None:
        """Closes a forked child's copy of the socket. Its reader is a thread of the parent."""
        if self._socket is not None:
            with contextlib.suppress(OSError):  # It is closed already.
                os.close(self._socket.detach())


class Endpoint:
    """The address of a coordinator, with a pool of idle connections. Threads may share it."""

    def __init__(self, url: str, tls: TLS | None) -> None:
        parts = _parse_url(url)
        self.url = parts.geturl()
        #: The last attempt has reached a server with another protocol.
        self.is_wrong_address = False
        if tls and parts.scheme != "https":
            raise ValueError(f"url must begin with https:// if tls is set (got {self.url!r})")
        self._certificates = Certificates(tls) if parts.scheme == "https" else None
        self._address = parts.hostname, parts.port or (443 if self._certificates else 80)
        self._host = parts.netloc if parts.netloc.isascii() else parts.netloc.encode("idna").decode()
        self._prefix = quote(parts.path.rstrip("/"), safe="/%:@!$&'()*+,;=")
        # append and pop are atomic. A mutex could be held at the time of a fork.
        self._idle: list[socket.socket] = []
        self._process = os.getpid()

    def with_new_pool(self) -> Endpoint:
        other = copy.copy(self)
        other._idle = []
        return other

    def post(
        self, path: str, headers: str, body: str, timeout: float, cancellation: Cancellation | None, *, attempt: Attempt
    ) -> tuple[int, bytes]:
        """Sends a request in one write, and returns the response's status and body. All arguments must be ASCII."""
        request = (
            f"POST {self._prefix}{path} HTTP/1.1\r\nHost: {self._host}\r\nContent-Type: application/json\r\n"
            f"Content-Length: {len(body)}\r\n{headers}\r\n{body}"
        ).encode("ascii")
        self.is_wrong_address = False
        idle = self._take_idle()
        sock, is_reusable = idle or self._open_socket(), False
        try:
            attempt.set_socket(sock)
            if sock.gettimeout() != timeout:
                sock.settimeout(timeout)
            with cancellation.watch(sock) if cancellation else _hold_thread(sock):
                sock.sendall(request)
                status, content, is_reusable = _read_response(sock, attempt)
            return status, content
        except _WrongAddressError as advice:
            self.is_wrong_address = True
            raise CallError(f"{self.url} {advice}", unsent=True) from None
        except (OSError, http.client.HTTPException) as error:
            if isinstance(error, ssl.SSLError) and any(alert in str(error.reason) for alert in _CERTIFICATE_ALERTS):
                text = f"{self.url} does not accept this client's certificate, or wants one: {error}"
                raise CallError(text, code="unauthenticated") from error
            text = f"no answer from {self.url}: {error or type(error).__name__}"
            # With TLS, a gRPC server may close the connection without a greeting.
            if self._certificates and not idle and not isinstance(error, TimeoutError):
                text += "; if this is the gRPC port, use the coordinator's HTTP address"
            raise CallError(text) from error
        finally:
            if is_reusable:
                self._idle.append(sock)
            else:
                attempt.set_socket(None)
                sock.close()

    def close(self) -> None:
        """Closes the idle connections."""
        while sock := self._take_idle():
            sock.close()

    def _open_socket(self) -> socket.socket:
        try:
            sock = (_connect_blocking if must_keep_thread() else socket.create_connection)(
                self._address, _CONNECT_TIMEOUT
            )
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._certificates is None:
                return sock
            context = self._certificates.get_context()
            secured = context.wrap_socket(sock, server_hostname=self._address[0], do_handshake_on_connect=False)
            with contextlib.ExitStack() as on_error, _hold_thread(secured):
                on_error.callback(secured.close)
                secured.do_handshake()
                on_error.pop_all()
            return secured
        except OSError as error:
            code = "unauthenticated" if isinstance(error, ssl.SSLCertVerificationError) else ""
            advice = "; check the URL's host, and the ca.pem in GAVEL_TLS" if code else ""
            raise CallError(f"no connection to {self.url}: {error}{advice}", code=code, unsent=True) from error

    def _take_idle(self) -> socket.socket | None:
        """Returns an idle connection that has the current certificate, and that the coordinator has not closed."""
        if self._process != os.getpid():  # After a fork, the connections belong to the parent.
            self._idle, self._process = [], os.getpid()
        while True:
            try:
                sock = self._idle.pop()
            except IndexError:
                return None
            is_outdated = self._certificates and self._certificates.is_outdated(sock)
            if not is_outdated and not await_readable(sock.fileno(), 0, can_switch=False):
                return sock
            sock.close()


def _connect_blocking(address: tuple[str | None, int], timeout: float) -> socket.socket:
    """Is socket.create_connection, with the functions that gevent does not patch."""
    failure = OSError("the host has no address")
    for family, kind, protocol, _, target in _socket.getaddrinfo(*address, 0, socket.SOCK_STREAM):
        try:
            with contextlib.closing(_socket.socket(family, kind, protocol)) as raw:
                raw.settimeout(timeout)
                raw.connect(target)
                sock = socket.socket(family, kind, protocol, raw.detach())
            sock.settimeout(timeout)
            return sock
        except OSError as error:
            failure = error
    raise failure


def _hold_thread(sock: socket.socket) -> contextlib.AbstractContextManager[None]:
    return _block_in_kernel(sock) if must_keep_thread() and os.name == "posix" else contextlib.nullcontext()


@contextlib.contextmanager
def _block_in_kernel(sock: socket.socket) -> Iterator[None]:
    """gevent switches greenlets only when a socket reports that it would block. That now takes _MAX_HOLD."""
    for option in socket.SO_RCVTIMEO, socket.SO_SNDTIMEO:
        sock.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", _MAX_HOLD, 0))
    os.set_blocking(sock.fileno(), True)
    try:
        yield
    finally:
        os.set_blocking(sock.fileno(), False)


def _parse_url(url: str) -> SplitResult:
    """Drops `user:password@`, which a coordinator does not use."""
    # The errors of urllib quote the URL, and any part of an invalid URL may belong to a password.
    with contextlib.suppress(ValueError):
        parts = urlsplit(url)
        _ = parts.port  # It raises if the port is invalid.
        if parts.scheme in ("http", "https") and parts.hostname:
            return parts._replace(netloc=parts.netloc.rpartition("@")[2])
    shown = re.sub(r":(?!//|\d+$).*", ":…", url.rpartition("@")[2], flags=re.S)
    raise ValueError(f"url must be like https://HOST:PORT (got {shown!r})")


def _shut_down(sock: socket.socket) -> None:
    """Ends the wait of another thread."""
    with contextlib.suppress(OSError):  # It is closed already.
        # The method of an SSLSocket would also change state that the reader uses.
        socket.socket.shutdown(sock, socket.SHUT_RDWR)


class _StartedResponse(io.RawIOBase):
    """Gives http.client the bytes that were already received, and then the rest from the socket."""

    def __init__(self, sock: socket.socket, received: bytes) -> None:
        self._socket, self._received = sock, io.BytesIO(received)

    def makefile(self, mode: str) -> io.BufferedIOBase:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._received.readinto(buffer) or self._socket.recv_into(buffer)


def _read_response(sock: socket.socket, attempt: Attempt | None = None) -> tuple[int, bytes, bool]:
    """Returns the status, the body, and whether the connection can be reused."""
    received = sock.recv(_READ_SIZE)
    if attempt:
        attempt.set_socket(None)
        attempt.is_tracked = attempt.id.encode() in received
    head = _SIMPLE_HEAD.match(received)
    if head and head.end() + int(head[1]) == len(received):
        return 200, received[head.end() :], True
    if _SETTINGS_FRAME.match(received):
        raise _WrongAddressError("is a gRPC port: use the coordinator's HTTP address (--http, port 7441 by default)")
    if received.startswith(_TLS_REQUIRED):
        raise _WrongAddressError("requires TLS: use https://")
    with http.client.HTTPResponse(cast(socket.socket, _StartedResponse(sock, received))) as response:
        response.begin()
        # After an interim response, the next call would read the final response to this call.
        return response.status, response.read(), response.status >= 200 and not response.will_close
