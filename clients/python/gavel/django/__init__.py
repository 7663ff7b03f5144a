"""One transaction over several databases of Django.

gavel.django.register(client, "default", "billing")  # in AppConfig.ready

with gavel.django.atomic():
    ...
"""

from ._atomic import Atomic, atomic
from ._middleware import AtomicRequestsMiddleware, ServiceMiddleware
from ._registration import register

__all__ = ["Atomic", "AtomicRequestsMiddleware", "ServiceMiddleware", "atomic", "register"]
