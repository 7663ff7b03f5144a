"""A backend that combines gavel's backend with another one."""
