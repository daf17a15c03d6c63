"""The shop's models."""

from django.db import models


class Invoice(models.Model):
    number = models.IntegerField(primary_key=True)
    sent = models.BooleanField(default=False)
