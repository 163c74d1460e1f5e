"""An MCP server that keeps the state of each session in memory."""

import socket
from collections import Counter

from mcp.server.mcpserver import Context, MCPServer
from starlette.requests import Request
from starlette.responses import Response

server = MCPServer("counter")
calls: Counter[str] = Counter()


@server.tool()
async def count(ctx: Context) -> str:
    """Return the name of this pod and the number of calls in this session."""
    session = ctx.headers["mcp-session-id"]
    calls[session] += 1
    return f"{socket.gethostname()} {calls[session]}"


@server.custom_route("/health", methods=["GET"])
async def health(_: Request) -> Response:
    """Respond to the readiness probe."""
    return Response()


app = server.streamable_http_app(host="0.0.0.0")  # By default, it accepts only Host: localhost.
