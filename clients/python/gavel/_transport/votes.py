"""The headers that carry a transaction between services. The votes have the format of txn.AppendVotes in Go."""

from __future__ import annotations

import base64
import io
import uuid

from .service import Vote

ID_HEADER = "Gavel-Transaction-Id"
DEADLINE_HEADER = "Gavel-Deadline"
VOTES_HEADER = "Gavel-Votes"
VOTES_IN_HEADER = "Gavel-Votes-In"

_VERSION = b"\x01"
_KINDS = ("VOTE_UNKNOWN", "VOTE_YES", "VOTE_NO", "VOTE_READ_ONLY")
MAX_BRANCHES = 64
# In bytes.
_MAX_REASON, _MAX_REASONS, _MAX_SQLSTATE = 512, 2048, 5


def encode_votes(id: str, votes: list[Vote]) -> str:
    data, room = _VERSION + uuid.UUID(id).bytes + _encode_number(len(votes)), _MAX_REASONS
    for vote in votes:
        evidence = vote.get("evidence", {})
        identity, position = evidence.get("identity", {}), evidence.get("position", {})
        numbers = (
            vote["branch"], _KINDS.index(vote["vote"]), identity.get("system", 0), identity.get("database", 0),
            position.get("timeline", 0), position.get("lsn", 0), evidence.get("xid", 0),
        )  # fmt: skip
        data += b"".join(_encode_number(int(number)) for number in numbers)
        reason = vote.get("reason", "").encode(errors="replace")[: min(room, _MAX_REASON)]
        room -= len(reason)
        for text in reason, vote.get("sqlstate", "").encode()[:_MAX_SQLSTATE]:
            data += _encode_number(len(text)) + text
    return base64.b64encode(data).decode()


def decode_votes(id: str, header: str) -> list[Vote]:
    """Raises ValueError unless the header has valid votes of this transaction."""
    stream = io.BytesIO(base64.b64decode(header, validate=True))
    if _read_bytes(stream, 17) != _VERSION + uuid.UUID(id).bytes:
        raise ValueError("the votes belong to another transaction or version")
    votes = [_read_vote(stream) for _ in range(_read_number(stream, MAX_BRANCHES))]
    if stream.read(1) or len({vote["branch"] for vote in votes} - {0}) != len(votes):
        raise ValueError("the votes are malformed")
    return votes


def _read_vote(stream: io.BytesIO) -> Vote:
    vote: Vote = {"branch": _read_number(stream, MAX_BRANCHES), "vote": _KINDS[_read_number(stream, len(_KINDS) - 1)]}
    system, database, timeline, lsn, xid = numbers = [_read_number(stream, 2**n - 1) for n in (64, 32, 32, 64, 64)]
    if any(numbers):
        vote["evidence"] = {
            "identity": {"system": str(system), "database": database},
            "position": {"timeline": timeline, "lsn": str(lsn)},
            "xid": str(xid),
        }
    for field, limit in ("reason", _MAX_REASON), ("sqlstate", _MAX_SQLSTATE):
        vote[field] = _read_bytes(stream, _read_number(stream, limit)).decode(errors="ignore")
    return vote


def _encode_number(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _encode_number(number >> 7)


def _read_number(stream: io.BytesIO, limit: int) -> int:
    number = 0
    for shift in range(0, 70, 7):
        (byte,) = _read_bytes(stream, 1)
        number |= (byte & 0x7F) << shift
        if byte < 0x80 and number <= limit:
            return number
    raise ValueError("the votes are malformed")


def _read_bytes(stream: io.BytesIO, size: int) -> bytes:
    data = stream.read(size)
    if len(data) < size:
        raise ValueError("the votes are missing or incomplete")
    return data
