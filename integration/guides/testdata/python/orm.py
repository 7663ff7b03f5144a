"""Runs the code of the SQLAlchemy guide. The argument names the function."""

import asyncio
import sys

import gavel.sqlalchemy
from sqlalchemy import create_engine
from sqlalchemy.orm import Mapped, mapped_column, registry, sessionmaker
from steps import BANK_A, BANK_B


@registry().mapped
class Order:
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    item: Mapped[str] = mapped_column(default="book")


@registry().mapped
class Invoice:
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    item: Mapped[str] = mapped_column(default="invoice")


URLS = [url.replace("postgres:", "postgresql+psycopg:") for url in (BANK_A, BANK_B)]
shop, billing = map(create_engine, URLS)
client = gavel.connect({"bank_a": shop, "bank_b": billing})
Session = sessionmaker(class_=gavel.sqlalchemy.Session, binds={Order: shop, Invoice: billing})


def commit() -> None:
    with Session() as session:
        session.add_all([Order(), Invoice()])
        session.commit()
    assert not session.in_transaction()


def use_block() -> None:
    # {{sqlalchemy.md: only flushes}}
    assert not session.in_transaction()


def use_asyncio() -> None:
    from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

    shop, billing = map(create_async_engine, URLS)
    client = gavel.connect({"bank_a": shop, "bank_b": billing})
    # {{sqlalchemy.md: async_sessionmaker}}

    async def main() -> None:
        async with Session.begin() as session:
            session.add_all([Order(), Invoice()])

    asyncio.run(main())


def use_sqlmodel() -> None:
    import sqlmodel

    # {{sqlalchemy.md: def get_session}}
    for session in get_session():
        session.add_all([Order(), Invoice()])
        session.commit()


def use_flask() -> None:
    import flask
    import flask_sqlalchemy

    app = flask.Flask(__name__)
    app.config.update(SQLALCHEMY_DATABASE_URI=URLS[0], SQLALCHEMY_BINDS={"billing": URLS[1]})
    Invoice.__table__.metadata.info["bind_key"] = "billing"
    # {{sqlalchemy.md: session_options}}
    with app.app_context():
        db.session.add_all([Order(), Invoice()])
        db.session.commit()


def join_plain_session() -> None:
    client, (shop, billing) = gavel.connect(), map(create_engine, URLS)
    # {{python-client.md: the same session}}


globals()[sys.argv[1]]()
