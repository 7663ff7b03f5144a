#!/usr/bin/env python3
"""Moves money between two databases as one transaction, with objects of SQLAlchemy.

    pip install ./clients/python sqlalchemy psycopg
    GAVEL_URL=http://127.0.0.1:7441 BANK_A=postgresql://… BANK_B=postgresql://… ./transfer_sqlalchemy.py alice bob 30

The coordinator knows the databases as bank_a and bank_b. Each has a table
    CREATE TABLE acct (id text PRIMARY KEY, bal bigint NOT NULL CHECK (bal >= 0))

Exit: 0 moved, 1 not moved, 5 not known yet: gavel tx show ID tells it later.
"""

import os
import sys

import gavel.sqlalchemy
from sqlalchemy import BigInteger, create_engine, make_url
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.orm import Mapped, mapped_column, registry, sessionmaker


class Account:
    __tablename__ = "acct"
    id: Mapped[str] = mapped_column(primary_key=True)
    bal: Mapped[int] = mapped_column(BigInteger)


# The tables have the same name, so each model needs a separate registry.
@registry().mapped
class AccountA(Account): ...


@registry().mapped
class AccountB(Account): ...


a = create_engine(make_url(os.environ["BANK_A"]).set(drivername="postgresql+psycopg"))
b = create_engine(make_url(os.environ["BANK_B"]).set(drivername="postgresql+psycopg"))
client = gavel.connect({"bank_a": a, "bank_b": b})
Session = sessionmaker(class_=gavel.sqlalchemy.Session, binds={AccountA: a, AccountB: b})


def transfer(sender: str, receiver: str, amount: int) -> None:
    with Session() as session:
        lock_account(session, AccountA, sender).bal -= amount
        lock_account(session, AccountB, receiver).bal += amount
        session.commit()


def lock_account(session: gavel.sqlalchemy.Session, model: type[Account], name: str) -> Account:
    found = session.get(model, name, with_for_update=True)
    if found is None:
        raise LookupError(f"there is no account {name}")
    return found


def main(sender: str, receiver: str, amount: str) -> None:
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
