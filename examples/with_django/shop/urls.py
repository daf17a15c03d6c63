"""Issues consecutive invoice numbers across all workers."""

from django.db import transaction
from django.http import JsonResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt

from .coordination import client
from .models import Invoice


@csrf_exempt  # This is an API, not a form.
@transaction.non_atomic_requests  # ATOMIC_REQUESTS would commit after the lock is released.
@client.locks.lock("invoices", timeout=5)
@transaction.atomic
def invoice(request):
    created = Invoice.objects.create(number=Invoice.objects.count() + 1)
    return JsonResponse({"number": created.number})


urlpatterns = [path("invoices", invoice)]
