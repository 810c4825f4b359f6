"""A stand-in for the Client and Worker of kron-scheduler 0.1.1, which takes minutes to compile.

It reproduces the behavior that matters to a server: one connection per request, unescaped names in URLs, responses read until
the connection closes, and a worker that requests a 30-second lease and never sends heartbeats.
"""

import json
import socket


def _request(server, token, method, path, body=None, timeout=30.0):
    server = server.removeprefix("http://").rstrip("/")
    host, port = server.rsplit(":", 1)
    content = "" if body is None else json.dumps(body, ensure_ascii=False)
    head = (
        f"{method} {path} HTTP/1.1\r\nHost: {server}\r\nAuthorization: Bearer {token}\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(content.encode())}\r\nConnection: close\r\n\r\n"
    )
    with socket.create_connection((host, int(port)), timeout) as connection:
        connection.sendall((head + content).encode())
        response = b""
        while part := connection.recv(65536):
            response += part
    response_head, _, text = response.decode().partition("\r\n\r\n")
    status = int(response_head.split()[1])
    result = json.loads(text)
    if not 200 <= status < 300:
        raise RuntimeError(f"HTTP {status} from {server}: {result.get('error') or 'HTTP request failed'}")
    return result


class Client:
    def __init__(self, server, token):
        self._endpoint = (server, token)

    def schedule(self, name, *, task, payload=None, timezone="UTC", max_attempts=3, **schedule):
        body = {"name": name, "task": task, "payload": payload, "timezone": timezone, "max_attempts": max_attempts}
        body |= {"cron": None, "every": None, "after": None, "at": None} | schedule
        return _request(*self._endpoint, "POST", "/v1/timers", body)

    def list(self):
        return _request(*self._endpoint, "GET", "/v1/timers")

    def status(self, name):
        return _request(*self._endpoint, "GET", f"/v1/timers/{name}")

    def history(self, name):
        return _request(*self._endpoint, "GET", f"/v1/timers/{name}/history")


class Worker:
    def __init__(self, server, token, worker_id):
        self._endpoint = (server, token)
        self._id = worker_id
        self._tasks = {}

    def task(self, name):
        return lambda function: self._tasks.setdefault(name, function)

    def run_once(self, timeout=20.0):
        me = {"worker_id": self._id, "tasks": list(self._tasks)}
        _request(*self._endpoint, "POST", "/v1/workers/register", me | {"lease_seconds": 30})
        run = _request(*self._endpoint, "POST", "/v1/workers/poll", me, timeout)
        if run is None:
            return False
        report = {"worker_id": self._id, "fencing_token": run["fencing_token"]}
        try:
            self._tasks[run["task"]](run["payload"])
        except Exception as error:
            failure = report | {"error": f"{type(error).__name__}: {error}"}
            _request(*self._endpoint, "POST", f"/v1/runs/{run['run_id']}/fail", failure)
        else:
            _request(*self._endpoint, "POST", f"/v1/runs/{run['run_id']}/succeed", report)
        return True
