import gavel.requests
import requests
from django import forms
from django.conf import settings
from django.db import IntegrityError, transaction
from django.http import JsonResponse
from django.views.decorators.http import require_POST

from .models import Order

# Requests to the stock service carry the view's transaction and its deadline.
stock = requests.Session()
stock.mount(f"{settings.STOCK_URL}/", gavel.requests.Adapter())


class OrderForm(forms.Form):
    reference = forms.CharField()
    item = forms.CharField()
    quantity = forms.IntegerField(min_value=1, max_value=1000)


@require_POST
def place_order(request):
    form = OrderForm(request.POST)
    if not form.is_valid():
        return JsonResponse(form.errors, status=400)
    order = Order(**form.cleaned_data)

    reservation = stock.post(
        f"{settings.STOCK_URL}/reservations", json={"item": order.item, "quantity": order.quantity}
    )
    if reservation.status_code == 409:
        return reject("out of stock")
    reservation.raise_for_status()

    try:
        order.save()
    except IntegrityError:
        return reject("duplicate order")  # The reservation rolls back too.
    return JsonResponse({"left": reservation.json()["left"]}, status=201)


def reject(reason):
    transaction.set_rollback(True)
    return JsonResponse({"error": reason}, status=409)
