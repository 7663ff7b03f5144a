"""SQLAlchemy, blocking and for asyncio."""
