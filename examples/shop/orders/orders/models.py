from django.db import models


class Order(models.Model):
    reference = models.TextField(unique=True)
    item = models.TextField()
    quantity = models.PositiveIntegerField()
