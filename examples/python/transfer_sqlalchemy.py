#!/usr/bin/env python3
"""Moves money between two databases as one transaction, with objects of SQLAlchemy.

    pip install ./clients/python sqlalchemy psycopg2
    GAVEL_URL=http://127.0.0.1:7441 BANK_A=postgresql://… BANK_B=postgresql://… ./transfer_sqlalchemy.py alice bob 30

The coordinator knows the databases as bank_a and bank_b. Each has a table
    CREATE TABLE acct (id text PRIMARY KEY, bal bigint NOT NULL CHECK (bal >= 0))

Exit: 0 moved, 1 not moved, 5 not known yet: gavel tx show ID tells it later.
"""

import os
import sys

import gavel
from sqlalchemy import BigInteger, Column, Text, create_engine
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.orm import declarative_base, sessionmaker

# With plain_commit, a transaction at only one database ends with an ordinary COMMIT. It needs no coordinator, but it
# has no id, so a lost answer leaves its outcome unknown. This transfer has two databases, and uses two-phase commit.
client = gavel.Client(plain_commit=True)

Base = declarative_base()


class Account(Base):
    __tablename__ = "acct"
    id = Column(Text, primary_key=True)
    bal = Column(BigInteger, nullable=False)


def transfer(sender, receiver, amount):
    with client.transaction("bank_a", "bank_b") as tx:
        account(tx.join("bank_a"), sender).bal -= amount
        account(tx.join("bank_b"), receiver).bal += amount


def account(session, name):
    found = session.get(Account, name, with_for_update=True)
    if found is None:
        raise LookupError(f"there is no account {name}")
    return found


def main(sender, receiver, amount):
    for bank in "bank_a", "bank_b":
        # SQLAlchemy does not take the short form of the scheme.
        engine = create_engine(os.environ[bank.upper()].replace("postgres://", "postgresql://"))
        client.register(bank, sessionmaker(engine))
    try:
        transfer(sender, receiver, int(amount))
    except gavel.InDoubt as e:
        print(e, file=sys.stderr)
        sys.exit(5)
    except (gavel.Error, SQLAlchemyError, LookupError) as e:
        sys.exit(f"not moved: {e}")
    print(f"moved {amount} from {sender} to {receiver}")


if __name__ == "__main__":
    main(*sys.argv[1:])
