from typing import Any

import pytest
from steps import CREDIT, DEBIT, create_client

client = create_client()
# {{python.md: gavel.testing.rollback}}


@pytest.mark.parametrize("attempt", [1, 2])
def test_transfer_starts_from_the_same_data(databases: dict[str, Any], attempt: int) -> None:
    with client.transaction("bank_a", "bank_b") as tx:
        tx.join("bank_a").execute(DEBIT)
        tx.join("bank_b").execute(CREDIT)
    assert databases["bank_a"].execute("SELECT bal FROM acct").fetchone() == (940,)
