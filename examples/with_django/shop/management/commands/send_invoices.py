"""Sends each unsent invoice once, even if cron starts the command on several hosts."""

from django.core.management.base import BaseCommand

from shop.coordination import client
from shop.models import Invoice


class Command(BaseCommand):
    @client.locks.lock("send-invoices")
    def handle(self, **options):
        for invoice in Invoice.objects.filter(sent=False):
            self.stdout.write(f"sends {invoice.number}")
            invoice.sent = True
            invoice.save()
