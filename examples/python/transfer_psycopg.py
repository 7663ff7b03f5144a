#!/usr/bin/env python3
"""Moves money between two databases as one transaction, on its own pools of psycopg 3.

    pip install ./clients/python psycopg psycopg-pool
    GAVEL_URL=http://127.0.0.1:7441 BANK_A=postgres://… BANK_B=postgres://… ./transfer_psycopg.py alice bob 30

The coordinator knows the databases as bank_a and bank_b. Each has a table
    CREATE TABLE acct (id text PRIMARY KEY, bal bigint NOT NULL CHECK (bal >= 0))

Exit: 0 moved, 1 not moved, 5 not known yet: gavel tx show ID tells it later.
"""

import os
import sys

import gavel
import psycopg
from psycopg_pool import ConnectionPool


def transfer(client, sender, receiver, amount):
    with client.transaction("bank_a", "bank_b") as tx:
        add(tx.join("bank_a"), sender, -amount)
        add(tx.join("bank_b"), receiver, amount)


def add(connection, account, amount):
    done = connection.execute("UPDATE acct SET bal = bal + %s WHERE id = %s", [amount, account])
    if done.rowcount != 1:
        raise LookupError(f"there is no account {account}")


def main(sender, receiver, amount):
    with ConnectionPool(os.environ["BANK_A"], min_size=1) as a, ConnectionPool(os.environ["BANK_B"], min_size=1) as b:
        client = gavel.connect({"bank_a": a, "bank_b": b})
        try:
            transfer(client, sender, receiver, int(amount))
        except gavel.InDoubt as e:
            print(e, file=sys.stderr)
            sys.exit(5)
        except (gavel.Error, psycopg.Error, LookupError) as e:
            sys.exit(f"not moved: {e}")
    print(f"moved {amount} from {sender} to {receiver}")


if __name__ == "__main__":
    main(*sys.argv[1:])
