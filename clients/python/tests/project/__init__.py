"""A Django project. GAVEL_URL, BANK_A and BANK_B name its servers."""
