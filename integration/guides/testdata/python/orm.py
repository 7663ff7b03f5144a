"""Runs the Python guide's code for SQLAlchemy."""

import gavel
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


client = gavel.Client(plain_commit=True)
shop, billing = (create_engine(url.replace("postgres:", "postgresql+psycopg:")) for url in (BANK_A, BANK_B))
# {{python.md: sessionmaker}}
