import gavel.django
from django.db import models, transaction
from django.http import HttpRequest, HttpResponse
from django.urls import path


class Order(models.Model):
    id = models.AutoField(primary_key=True)
    cart = models.TextField(db_column="item")

    class Meta:
        db_table, managed = "orders", False


class Invoice(models.Model):
    order_id = models.IntegerField(primary_key=True, db_column="id")
    item = models.TextField(default="invoice")

    class Meta:
        db_table, managed = "orders", False


def send_receipt(order: Order) -> None:
    print("receipt for", order.cart)


# {{django.md: def place_order}}


# {{django.md: def order_once}}


def order_without_block(request: HttpRequest) -> HttpResponse:
    Invoice.objects.using("billing").create(order_id=Order.objects.create(cart="book").id)
    return HttpResponse()


urlpatterns = [path("", order_without_block)]
