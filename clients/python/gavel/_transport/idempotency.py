"""The idempotency key of a transaction block."""

from __future__ import annotations

import base64
import hashlib
from typing import NamedTuple

from .._errors import AlreadyCommitted, Refused

_MAX_KEY_BYTES = 255


class IdempotencyKey(NamedTuple):
    name: str
    #: The SHA-256 of the body in base64, as the Go client sends it, or "" without a body.
    body_hash: str

    def describe_repeat(self, id: str | None = None) -> AlreadyCommitted:
        return AlreadyCommitted(f"idempotency key {self.name!r} is already committed, so the work did not run", id=id)

    def check_unused(self, committed: dict[str, IdempotencyKey]) -> None:
        """Replaces the coordinator's check in test mode."""
        if committed.get(self.name) == self:
            raise self.describe_repeat()
        if self.name in committed:
            raise Refused(f"idempotency key {self.name!r} was used with another body", reason="IDEMPOTENCY_KEY_REUSED")


def create_key(name: str | None, body: bytes | str) -> IdempotencyKey | None:
    """Validates the options. An empty key is rejected, because it would protect nothing."""
    if name is None:
        if body:
            raise ValueError("idempotency_body needs an idempotency_key")
        return None
    if not isinstance(name, str):
        raise TypeError(f"idempotency_key must be a string (got {type(name).__name__})")
    if not 0 < len(name.encode()) <= _MAX_KEY_BYTES:
        raise ValueError(f"idempotency_key must have between 1 and {_MAX_KEY_BYTES} bytes (got {len(name.encode())})")
    digest = hashlib.sha256(body.encode() if isinstance(body, str) else body).digest()
    return IdempotencyKey(name, base64.b64encode(digest).decode() if body else "")
