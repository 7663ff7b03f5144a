import queue
from typing import Any

from django.db import transaction
from django.http import HttpResponse, StreamingHttpResponse
from django.urls import path
from rest_framework.decorators import api_view
from rest_framework.exceptions import ValidationError

from .models import Invoice, count_both, create_both

#: The counts that on_commit callbacks have seen.
receipts: queue.Queue[tuple[int, int]] = queue.Queue()


def order(request: Any, ending: str) -> Any:
    create_both()
    if ending == "invalid":
        raise ValidationError("the order is invalid")
    if ending == "dangling":
        Invoice.objects.create(replaces_id=-1)
    if ending == "marked":
        transaction.set_rollback(True)
    if ending == "receipt":
        transaction.on_commit(lambda: receipts.put(count_both()))
    return StreamingHttpResponse([]) if ending == "stream" else HttpResponse()


urlpatterns = [
    path("<ending>", api_view(["POST"])(order)),
    path("exempt/<ending>", transaction.non_atomic_requests("billing")(api_view(["POST"])(order))),
]
