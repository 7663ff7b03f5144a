"""The project on gavel.django.mysql."""
