"""MariaDB drops the metadata locks of a prepared branch that leaves its session, and a migration could then lose its
rows. So the branch stays attached to its connection, and the coordinator's response decides what happens to it:

    the branch is released            commit on its connection
    the transaction is rolled back    roll back on its connection
    no final outcome                  ask again, until the outcome timeout
    anything else                     disconnect, and the coordinator finishes the branch
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from .._branch.branch import Branch
from .._errors import InDoubt

_PENDING_STATES = (None, "BRANCH_STATE_ENLISTED", "BRANCH_STATE_PREPARED")


def read_decision(transaction: Mapping[str, Any], number: int) -> bool | None:
    """Returns the argument of `Branch.finish_attached`."""
    # The outcome COMMITTED can precede the durable decision, and the end of a reader's hold.
    if any(at.get("branch") == number and at.get("released") for at in transaction.get("branches", ())):
        return True
    return False if transaction.get("outcome") == "OUTCOME_ROLLED_BACK" else None


def commit_attached(
    attached: Mapping[int, Branch], transaction: Mapping[str, Any], commit: Callable[[], tuple[str, ...]]
) -> tuple[str, ...]:
    """Returns the resources that have yet to commit. `commit` sends the request without attached branches."""
    decisions = {number: read_decision(transaction, number) for number in attached}
    # The adapter kills a session that stays idle, so no branch may wait for the commit of another branch.
    for number, branch in attached.items():
        if decisions[number]:
            branch.start_commit()
    ended = [number for number, branch in attached.items() if branch.finish_attached(decisions[number])]
    if not transaction:
        return commit()
    # The coordinator lists a committed branch as pending until it has read the branch's row.
    others = (at for at in transaction.get("branches", ()) if at.get("branch") not in ended)
    pending = tuple(dict.fromkeys(at.get("resource") for at in others if at.get("state") in _PENDING_STATES))
    try:
        return tuple(resource for resource in commit() if resource in pending) if pending else ()
    except InDoubt:  # The decision is known.
        return pending
