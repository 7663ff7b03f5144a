"""Messages for the outbox. The limits are those of the SDK for Go."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping

from .branch_sql import PUBLISH
from .quoting import expression, literal, substitute

# In bytes.
_MAX_KEY, _MAX_PAYLOAD, _MAX_HEADERS = 1024, 1_000_000, 16 << 10
# Headers with these prefixes change how a broker or consumer treats the message.
_RESERVED = ("nats-", "gavel_", "_watermill")


def insert_message(topic: str, payload: bytes | str, key: str, headers: Mapping[str, str] | None) -> str:
    """Returns the statement that writes a message. Raises ValueError for one that cannot be sent."""
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,249}", topic):
        raise ValueError("a topic must have 1 to 249 characters of [A-Za-z0-9._-]")
    if "\0" in key:
        raise ValueError("a key must not contain a zero byte")
    for name, value in (headers or {}).items():
        _check_header(name, value)
    content = payload.encode() if isinstance(payload, str) else memoryview(payload).tobytes()
    encoded = json.dumps(dict(headers or {}), ensure_ascii=False, separators=(",", ":"))
    for what, size, limit in (
        ("a key", len(key.encode()), _MAX_KEY),
        ("a payload", len(content), _MAX_PAYLOAD),
        ("the headers", len(encoded.encode()), _MAX_HEADERS),
    ):
        if size > limit:
            raise ValueError(f"{what} must have at most {limit} bytes (got {size})")
    content_sql = f"pg_catalog.decode('{content.hex()}', 'hex')"
    return substitute(PUBLISH, literal(topic), expression(key), content_sql, expression(encoded))


def _check_header(name: str, value: str) -> None:
    if not re.fullmatch(r"[A-Za-z0-9_-]{1,100}", name):
        raise ValueError("the name of a header must have 1 to 100 characters of [A-Za-z0-9_-]")
    if name.lower().startswith(_RESERVED):
        raise ValueError(f"header {name} is reserved")
    if re.search(r"[\x00-\x1f\x7f]", value):
        raise ValueError(f"header {name} must not contain control characters")
