"""One transaction over several databases of Django.

With `"ENGINE": "gavel.django.postgresql"` in DATABASES, Django's own transaction.atomic covers all such databases.
`atomic` is a block with gavel's options. After `register`, it also works with Django's own engine.
"""

from ._atomic import Atomic, atomic
from ._middleware import AtomicRequestsMiddleware, ServiceMiddleware
from ._registration import register

__all__ = ["Atomic", "AtomicRequestsMiddleware", "ServiceMiddleware", "atomic", "register"]
