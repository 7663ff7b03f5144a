import gavel.django
from django.apps import AppConfig


class OrdersConfig(AppConfig):
    name = "orders"

    def ready(self):
        gavel.django.register(gavel.Client(plain_commit=True), "default")
