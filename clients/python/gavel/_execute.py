"""SQL that the coordinator runs: statements, their values and their results as the JSON API has them."""

from __future__ import annotations

import base64
import datetime
import decimal
import json
import math
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Union

#: A parameter of a statement.
Value = Union[
    None, bool, int, float, str, bytes, decimal.Decimal, datetime.date, datetime.time, datetime.timedelta, uuid.UUID
]


@dataclass(frozen=True)
class Statement:
    """One statement at one resource. Its parameters are $1, $2 and so on."""

    resource: str
    sql: str
    args: Sequence[Value] = ()
    #: If set, the transaction rolls back unless the statement changes or returns exactly so many rows.
    expect_rows: int | None = None

    def encode(self) -> dict[str, Any]:
        """Returns the statement as JSON."""
        if isinstance(self.args, (str, bytes)):
            raise TypeError(f"args must be a list or a tuple (got {self.args!r})")
        out: dict[str, Any] = {
            "resource": self.resource, "sql": self.sql, "args": [_encode_value(value) for value in self.args],
        }  # fmt: skip
        if self.expect_rows is not None:
            out["expectRows"] = self.expect_rows
        return out


@dataclass(frozen=True)
class Result:
    """What one statement did."""

    #: Rows that the statement has changed or returned.
    row_count: int
    columns: tuple[str, ...]
    #: Whole numbers, floats, truth values and bytes are that in Python, and all other values are text.
    rows: list[tuple[Any, ...]]


@dataclass(frozen=True)
class Executed:
    """A committed transaction."""

    #: Empty if a call with `group` repeats an earlier one.
    id: str
    #: One for each statement. Empty if an earlier call with the same key has run them: results are not stored.
    results: list[Result] = field(default_factory=list)
    #: Resources that will commit their part when they can: their databases were not reachable.
    pending: tuple[str, ...] = ()

    @classmethod
    def decode(cls, answer: Mapping[str, Any]) -> Executed:
        """Reads the answer of ExecuteTransaction."""
        results = [
            Result(
                int(result.get("rowsAffected", 0)),
                tuple(result.get("columns", ())),
                [tuple(_decode_value(value) for value in row.get("values", ())) for row in result.get("rows", ())],
            )
            for result in answer.get("results", ())
        ]
        return cls(answer["transaction"].get("transactionId", ""), results, tuple(answer.get("pendingResources", ())))


def _encode_value(value: Value) -> dict[str, Any]:
    if value is None:
        return {}
    if isinstance(value, bool):
        return {"bool": value}
    if isinstance(value, int):
        return {"int64": str(value)}
    if isinstance(value, float):
        return {"double": value if math.isfinite(value) else json.dumps(value)}  # "NaN", "Infinity" or "-Infinity"
    if isinstance(value, bytes):
        return {"bytes": base64.b64encode(value).decode()}
    if isinstance(value, datetime.timedelta):
        return {"text": f"{value.days} days {value.seconds} seconds {value.microseconds} microseconds"}
    if isinstance(value, (str, decimal.Decimal, datetime.date, datetime.time, uuid.UUID)):
        return {"text": str(value)}
    raise TypeError(f"a {type(value).__name__} cannot be a parameter; pass it as text, in the database's notation")


def _decode_value(value: Mapping[str, Any]) -> Any:
    for kind, content in value.items():
        if kind == "int64":
            return int(content)
        if kind == "double":
            return float(content)
        if kind == "bytes":
            return base64.b64decode(content)
        if kind != "null":
            return content
    return None
