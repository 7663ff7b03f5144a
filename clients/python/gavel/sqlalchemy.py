"""A session of SQLAlchemy whose commit() is atomic across its binds.

client.register("shop", shop_engine)
client.register("billing", billing_engine)
Session = sessionmaker(class_=gavel.sqlalchemy.Session, binds={Order: shop_engine, Invoice: billing_engine})
"""

from ._libraries.sqlalchemy.session import Session

__all__ = ["Session"]
