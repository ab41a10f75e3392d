"""Starts `picket mcp`, and prints its tools and the results of some calls as JSON.

The arguments are the program, and then the name and the JSON arguments of each call.
"""

import asyncio
import json
import os
import sys

from mcp import Client, StdioServerParameters


async def main() -> None:
    server = StdioServerParameters(command=sys.argv[1], args=["mcp"], env=dict(os.environ))
    async with Client(server) as client:
        tools = [tool.name for tool in (await client.list_tools()).tools]
        results = []
        for name, arguments in zip(sys.argv[2::2], sys.argv[3::2], strict=True):
            result = await client.call_tool(name, json.loads(arguments))
            text = "".join(part.text for part in result.content if part.type == "text")
            results.append({"text": text, "is_error": result.is_error})
    print(json.dumps({"tools": tools, "results": results}))


asyncio.run(asyncio.wait_for(main(), timeout=90))
