"""Connections, listeners and HTTP forwarding. Only this package uses private names of aiohttp and asyncio."""
