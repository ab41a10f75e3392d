"""Starts the MCP server in the arguments, and prints what it lists and answers as JSON."""

import asyncio
import json
import os
import sys

from mcp import Client, StdioServerParameters


async def main() -> None:
    server = StdioServerParameters(command=sys.argv[1], args=["mcp"], env=dict(os.environ))
    async with Client(server) as client:
        tools = (await client.list_tools()).tools
        answers: dict[str, object] = {"tools": [tool.name for tool in tools]}
        for incident in sys.argv[2:]:
            result = await client.call_tool("incident", {"id": incident})
            text = "".join(part.text for part in result.content if part.type == "text")
            answers[incident] = {"text": text, "is_error": result.is_error}
    print(json.dumps(answers))


asyncio.run(asyncio.wait_for(main(), timeout=60))
