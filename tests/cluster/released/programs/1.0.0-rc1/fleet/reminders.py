"""The master's task and the clients of "State machines in Python".

usage: reminders.py serve DIRECTORY | call
"""
import asyncio
import sys
from dataclasses import dataclass, field

from assent.machine import AsyncClient, Client, Mastership, Replica, command, query


@dataclass
class Reminder:
    id: int
    text: str


@dataclass
class Calendar:
    due: dict[int, Reminder] = field(default_factory=dict)

    @command
    def add(self, id: int, text: str) -> None:
        self.due[id] = Reminder(id, text)

    @command
    def mark_sent(self, id: int) -> None:
        self.due.pop(id, None)

    @query
    def list_due(self) -> list[Reminder]:
        return list(self.due.values())


class mailer:
    @staticmethod
    def send(reminder: Reminder, fencing_number: int) -> None:
        print("sent", reminder.text, "with number", fencing_number, flush=True)


def send_reminders(mastership: Mastership[Calendar]) -> None:
    while not mastership.cancelled.wait(1):
        for reminder in mastership.client.call(Calendar.list_due):
            mailer.send(reminder, fencing_number=mastership.fencing_number)
            mastership.client.call(Calendar.mark_sent, reminder.id)


async def add_reminder() -> None:
    async with AsyncClient(Calendar, "calendar") as calendar:
        await calendar.call(Calendar.add, 1, "dentist")


if sys.argv[1] == "serve":
    Replica(Calendar, "calendar", sys.argv[2], while_master=send_reminders).run()
else:
    asyncio.run(add_reminder())
    Client(object, "calendar").call("add", 2, "barber")
