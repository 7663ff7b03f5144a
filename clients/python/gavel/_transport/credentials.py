"""Certificates and tokens. Both can be renewed while the client runs."""

from __future__ import annotations

import errno
import re
import ssl
import time
from collections.abc import Callable
from pathlib import Path
from typing import Union

from .._errors import log
from .responses import CallError

#: A directory that `gavel init certs` has made, or a context of the standard library.
TLS = Union[str, Path, ssl.SSLContext]

_FILE_NAMES = ("ca.pem", "cert.pem", "key.pem")
# The limit for each file, in bytes.
_MAX_FILE_SIZE = 16 << 20
# How often the files are checked while connections are reused, in seconds.
_RELOAD_INTERVAL = 1.0
# The message must not contain the token.
_MALFORMED_TOKEN = "token must be a string of printable ASCII characters"
_TOKEN = re.compile(r"[ -~]*")


class Certificates:
    """Provides the TLS context, and reloads a directory whose files have changed."""

    def __init__(self, tls: TLS | None) -> None:
        self._directory = Path(tls) if isinstance(tls, (str, Path)) else None
        self._checked_at = time.monotonic()
        if self._directory:
            self._versions = _read_versions(self._directory)
            tls = _load_context(self._directory)
        self._context = tls if isinstance(tls, ssl.SSLContext) else ssl.create_default_context()

    def is_outdated(self, sock: object) -> bool:
        """Reports whether the files have changed since a connection was opened."""
        if time.monotonic() - self._checked_at >= _RELOAD_INTERVAL:
            self.get_context()
        return self._directory is not None and getattr(sock, "context", None) is not self._context

    def get_context(self) -> ssl.SSLContext:
        if self._directory:
            self._checked_at = time.monotonic()
            try:
                versions = _read_versions(self._directory)
                if versions != self._versions:
                    self._context, self._versions = _load_context(self._directory), versions
            except OSError as error:  # A renewal may have replaced only some of the files so far.
                log.warning("cannot reload %s, so the previous certificates stay in use: %s", self._directory, error)
        return self._context


def _read_versions(directory: Path) -> list[tuple[int, int, int]]:
    files = [directory / name for name in _FILE_NAMES]
    return [(s.st_ino, s.st_mtime_ns, s.st_size) for s in (file.stat() for file in files if file.exists())]


def _load_context(directory: Path) -> ssl.SSLContext:
    for file in (directory / name for name in _FILE_NAMES):
        if file.exists() and file.stat().st_size > _MAX_FILE_SIZE:
            raise OSError(errno.EFBIG, f"the file must be at most {_MAX_FILE_SIZE} bytes", str(file))
    (directory / "ca.pem").stat()  # The error of the ssl module would not name the missing file.
    context = ssl.create_default_context(cafile=str(directory / "ca.pem"))
    context.set_alpn_protocols(["http/1.1"])  # Without ALPN, a gRPC port closes the connection silently.
    if (directory / "cert.pem").exists():
        context.load_cert_chain(str(directory / "cert.pem"), str(directory / "key.pem"))
    return context


class TokenSource:
    """Provides the token. The result of a function is never reused, because it may depend on the caller."""

    def __init__(self, token: str | Callable[[], str] | None) -> None:
        self._function = token if callable(token) else None
        self._token = "" if callable(token) else _clean_token(token or "")

    def get_header(self) -> str:
        """Returns the header line with the token, or "" without a token."""
        token = self.get_token()
        return f"Authorization: Bearer {token}\r\n" if token else ""

    def get_token(self) -> str:
        if self._function is None:
            return self._token
        try:
            token = _clean_token(self._function())
        except Exception as error:
            raise CallError(f"the token function failed with {type(error).__name__}", unsent=True) from error
        if not token:
            raise CallError("the token function returned no token", unsent=True)
        return token


def _clean_token(token: object) -> str:
    if not isinstance(token, str) or not _TOKEN.fullmatch(token.strip()):
        raise ValueError(_MALFORMED_TOKEN)
    return token.strip()
