from django.db import models


class Order(models.Model):
    pass


class Invoice(models.Model):
    # PostgreSQL checks Django's foreign keys at the commit.
    replaces = models.ForeignKey("self", models.CASCADE, null=True)


class Router:
    def db_for_write(self, model: type, **_: object) -> str:
        return "billing" if model is Invoice else "default"

    db_for_read = db_for_write


def create_both() -> None:
    Order.objects.create()
    Invoice.objects.create()


def count_both() -> tuple[int, int]:
    return Order.objects.count(), Invoice.objects.count()
