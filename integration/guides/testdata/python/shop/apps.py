# {{django.md: class ShopConfig}}
