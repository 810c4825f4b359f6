"""Exercises the Client and Worker of kron-scheduler 0.1.1 for Python, and prints one JSON line per step."""

import json
import sys

import kron

server, token = sys.argv[1:]


def report(step, value):
    print(json.dumps([step, value]), flush=True)


def error_from(call):
    try:
        return call()
    except RuntimeError as error:
        return str(error).split(": ", 1)[1]


client = kron.Client(server, token)
worker = kron.Worker(server, token, "python")
seen = []


@worker.task("greet")
def greet(payload):
    seen.append(payload)


@worker.task("break")
def broken(payload):
    raise ValueError("boom")


created = client.schedule("hello", task="greet", payload={"to": ["you", None, 1.5]}, after="0s")
report("schedule", [created["id"], created["state"], created["target"]])
report("status", [client.status("hello")["id"], client.status("nobody")])
report("run_once", [worker.run_once(), seen])
report("history", [event["type"] for event in client.history("hello")])
client.schedule("trouble", task="break", after="0s", max_attempts=1)
report("failure", [worker.run_once(), client.status("trouble")["state"]])
report("error", [event.get("error") for event in client.history("trouble")][-2:])
client.schedule("Grüße", task="break", after="0s")
worker.run_once()
report("non-ASCII name", [client.status("Grüße")["id"], client.status("Grüße")["state"]])
first, claimed, failed = client.history("Grüße")
report("failure events", [claimed["type"], failed["type"], failed["error"]])
report("fencing tokens", claimed["fencing_token"] == failed["fencing_token"] > 0)
client.schedule("weekly report of all", task="greet", every="15m")
report("name with spaces", [client.status("weekly report of all")["id"], len(client.history("weekly report of all"))])
client.schedule("often", task="greet", every="15m", timezone="Europe/Riga")
client.schedule("daily", task="greet", cron="0 8 * * MON")
report("list", [timer["id"] for timer in client.list()])
report("unauthorized", error_from(lambda: kron.Client(server, "another").list()))
report("no schedule", error_from(lambda: client.schedule("x", task="greet")))
