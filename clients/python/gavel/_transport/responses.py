"""Decodes the responses of the JSON API. A gateway can answer in a coordinator's place, so each one is validated."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable, Collection, Mapping
from typing import Any

# Codes of refusals that a retry does not change. The call has had no effect.
_FINAL_CODES = (
    "invalid_argument", "not_found", "already_exists", "permission_denied", "failed_precondition", "unimplemented",
    "unauthenticated",
)  # fmt: skip
# Reasons that leave the effect of this call, or of an earlier call, unknown.
_UNCERTAIN_REASONS = ("OUTCOME_UNKNOWN", "IDEMPOTENCY_KEY_BUSY")
#: The calls that global isolation adds.
ISOLATION_METHODS = ("AwaitCommits", "OpenSnapshots")
#: Reasons for which those calls end the transaction. They come from the active coordinator, which has already waited.
LAG_REASONS = ("RESOURCE_UNAVAILABLE", "OVERLOADED", "READ_EXPIRED")
#: Stands for an EnlistBranch that names attached branches, whose response differs.
AWAIT_DECISION = "AwaitDecision"
#: Stands for a CommitTransaction that names a delegate.
REQUEST_GRANT = "RequestGrant"

TRANSACTION_ID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


class CallError(Exception):
    """A call was refused, or has no valid response."""

    def __init__(
        self, message: str, *, code: str = "", info: Mapping[str, Any] | None = None, unsent: bool = False
    ) -> None:
        super().__init__(message)
        self.code = code
        self.reason: str = _get_field(info, "reason", str)
        self.metadata: Mapping[str, str] = _get_field(info, "metadata", dict)
        #: The error is the outcome of the transaction.
        self.is_outcome = (code == "aborted" and self.reason != "") or self.reason == "HEURISTIC_OUTCOME"
        #: The same call cannot succeed. A coordinator that has lost its log only sends its clients to the next one.
        self.is_final = code in _FINAL_CODES and self.reason != "FENCED"
        #: The call may have had an effect.
        self.is_uncertain = not unsent and (self.reason in _UNCERTAIN_REASONS if self.reason else not self.is_final)
        #: The coordinator has lost a database.
        self.is_outage = self.metadata.get("outage") == "true"

    def is_outage_of(self, resources: Collection[str]) -> bool:
        return self.is_outage and self.metadata.get("resource") in resources

    def get_rejected_name(self) -> str:
        """Returns the resource that the coordinator lacks or that the client may not use, or ""."""
        return self.metadata.get("resource", "") if self.reason in ("RESOURCE_UNKNOWN", "PERMISSION_DENIED") else ""


def seconds(duration: float) -> str:
    """Returns a duration as the API writes it."""
    return f"{duration:.9f}s"


def parse_seconds(duration: str) -> float:
    return float(duration.removesuffix("s"))


def decode_response(method: str, status: int, body: bytes, url: str, id: str = "") -> dict[str, Any]:
    """Returns the response of a successful call. Raises CallError for any other. `id` is from the request."""
    try:
        response = json.loads(body)
    except ValueError:
        response = None
    if status == 413:
        raise CallError("the request is too large; nothing was changed", code="invalid_argument")
    if not isinstance(response, dict) or (status == 200 and not is_valid(method, response)):
        advice = "; if the coordinator has TLS, use https://" if status == 400 and url.startswith("http:") else ""
        raise CallError(f"{url} answered HTTP {status}, and not as a coordinator does{advice}")
    infos = (d for d in _get_field(response, "details", list) if _get_field(d, "type", str) == "google.rpc.ErrorInfo")
    info = _get_field(next(infos, None), "debug", dict)
    named = _get_field(response.get("transaction"), "transactionId", str) or _get_field(
        info.get("metadata"), "transaction_id", str
    )
    if method in ("CommitTransaction", AWAIT_DECISION, REQUEST_GRANT) and named not in ("", id):
        raise CallError(f"{url} answered about another transaction")
    if status == 200:
        return response
    message = _get_field(response, "message", str) or f"{url} answered HTTP {status}"
    raise CallError(message, code=_get_field(response, "code", str), info=info)


def is_valid(method: str, response: object) -> bool:
    """Reports whether a response has the fields that the client relies on."""
    try:
        return bool(_VALIDATORS[method](response))
    except (AttributeError, KeyError, TypeError, ValueError):  # A field is missing, or has another type.
        return False


def _get_field(message: object, field: str, kind: type) -> Any:
    """Returns a field, or the empty value of `kind` if the field is missing or has another type."""
    value = message.get(field) if isinstance(message, dict) else None
    return value if isinstance(value, kind) else kind()


def _are_branches(branches: Any) -> bool:
    return all(
        b["branch"] > 0 and _get_field(b, "resource", str) and _get_field(b, "preparedName", str) for b in branches
    )


def _is_begun(response: Any) -> bool:
    parse_seconds(response.get("timeout", "0s"))
    return TRANSACTION_ID.fullmatch(response["transactionId"]) is not None and _are_branches(
        response.get("branches", ())
    )


def _is_committed(response: Any) -> bool:
    outcome, pending = response["transaction"]["outcome"], response.get("pendingResources", [])
    return outcome == "OUTCOME_COMMITTED" and isinstance(pending, list)


def _has_outcome(response: Any) -> bool:
    return isinstance(response["transaction"].get("outcome", ""), str)


def _has_final_outcome(response: Any) -> bool:
    outcome: str = response["transaction"]["outcome"]
    return outcome in ("OUTCOME_COMMITTED", "OUTCOME_ROLLED_BACK") or outcome.startswith("OUTCOME_HEURISTIC")


def _has_grant(response: Any) -> bool:
    grant = response["grant"]
    return bool(base64.b64decode(grant["decision"], validate=True) and grant["at"]["identity"]["system"])


def _has_lease(response: Any) -> bool:
    parse_seconds(response["lock"].get("left", "0s"))
    return int(response["lock"]["token"]) > 0


_VALIDATORS: dict[str, Callable[[Any], object]] = {
    "BeginTransaction": _is_begun,
    "EnlistBranch": lambda response: response["branches"] and _are_branches(response["branches"]),
    "CommitTransaction": _is_committed,
    "ExecuteTransaction": _is_committed,
    "GetTransaction": _has_outcome,
    AWAIT_DECISION: _has_final_outcome,
    REQUEST_GRANT: _has_grant,
    "AwaitCommits": lambda response: response == {},
    "OpenSnapshots": lambda response: response["lease"] and all(s["name"] and s["text"] for s in response["snapshots"]),
    "AwaitDeadlock": lambda response: all(isinstance(wait, dict) for wait in response["cycle"]),
    "KeepAlive": lambda response: isinstance(response.get("absentCalls", []), list),
    "AcquireLock": _has_lease,
    "RenewLock": _has_lease,
    # The client concludes nothing from these responses.
    "RollbackTransaction": lambda _: True,
    "ReportFailures": lambda _: True,
    "ReleaseSnapshots": lambda _: True,
    "ReleaseLock": lambda _: True,
}
