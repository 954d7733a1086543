"""The calls in the table of the tutorial for applications with their own storage."""
import asyncio

from assent import Client, Error


async def main() -> None:
    async with Client("counter") as client:
        for reply in (
            await client.write(b"+5"),
            await client.write(b"+2", acks="majority"),
            await client.read(),
        ):
            print(reply.ok, reply.data.decode())
        try:
            reply = await client.write(b"-8")
        except Error as error:
            reply = error.reply
        print(reply.ok, reply.outcome.name, reply.reason)


asyncio.run(main())
