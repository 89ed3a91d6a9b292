"""The features that the benchmark times. Each function yields its rows for the small or the large input, and prepares them in between."""

import base64
import dataclasses
import http.client
import json
import os
import ssl
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

from machine import ACCOUNT, AUTHORITY, HOST, IMAGE, Cluster, sh, until, write_image

import mezzo

Work = str | Callable[[], object]  # a script or a function


@dataclasses.dataclass
class Row:
    name: str
    work: Work
    plain: Work = ""  # the same work for the usual tool
    times: int = 1  # how often the work may be repeated


class Clients:
    """The Python package, and plain HTTP on one connection."""

    def __init__(self, cluster: Cluster) -> None:
        self.python = mezzo.Client()
        self.connection = http.client.HTTPSConnection(HOST, 5050, context=ssl.create_default_context(cafile=AUTHORITY))
        self.login = "Basic " + base64.b64encode(f"{ACCOUNT}:{cluster.secret}".encode()).decode()
        self.login = "Bearer " + json.loads(self.call("/login", {}))["token"]

    def call(self, path: str, body: object = None) -> bytes:
        request = ("GET", path, None) if body is None else ("POST", path, json.dumps(body).encode())
        for may_repeat in True, False:
            try:
                self.connection.request(*request, {"Authorization": self.login, "Content-Type": "application/json"})
                answer = self.connection.getresponse()
                break
            except (ConnectionError, ssl.SSLError):  # The master closes an idle connection.
                self.connection.close()
                if not may_repeat:
                    raise
        content = answer.read()
        if answer.status != 200:
            raise RuntimeError(f"{path}: {answer.status} {content[:300]!r}")
        return content

    def get(self, path: str, times: int = 5) -> Row:
        return Row("API " + path.partition("?")[0], lambda: self.call(path), times=times)

    def of_task(self, job: str) -> tuple[str, str]:
        """Returns the path of the API for a job's files, and the parameters that name its task."""
        state = self.python.find(job).state
        return f"/relay/{state['agent_id']}/task", f"framework={state['framework_id']}&task={state['id']}"


def reads(*commands: str) -> Iterator[Row]:
    return (Row(command, "mezzo " + command, times=3) for command in commands)


def write_project(services: int = 1, replicas: int = 1, **more: object) -> None:
    size = {"reservations": {"cpus": "0.01", "memory": "16M"}}
    service = {"image": IMAGE, "command": ["sh", "-c", "echo hello; exec httpd -f -h /tmp"], "stop_signal": "SIGKILL",
               "deploy": {"replicas": replicas, "resources": size, "update_config": {"parallelism": 0, "monitor": "1ms"}}}
    project = {"name": "p", "services": {f"s{i}": service | more for i in range(services)}, "volumes": {"data": {}}}
    Path("compose.yaml").write_text(json.dumps(project))


def write_tree(path: str, files: int) -> None:
    for i in range(files):
        os.makedirs(f"{path}/d{i // 100}", exist_ok=True)
        Path(f"{path}/d{i // 100}/f{i}.py").write_text(os.urandom(1000).hex())


def compose(c: Clients, large: bool) -> Iterator[Row]:
    """1 or 200 services, 5 or 400 variables, and values that are nested 3 or 3,000 deep"""
    write_project(200 if large else 1)
    yield from reads("config", "up --dry-run")
    Path("values.env").write_text("".join(f"NAME_{i}=value\n" for i in range(400 if large else 5)))
    yield Row("variables import", "mezzo variables import values.env")
    yield from reads("variables ls", "secret ls")
    yield Row("secret put", "mezzo secret put key --file values.env", times=3)
    yield Row("variables rm", "mezzo variables rm $(cut -d= -f1 values.env)")
    depth = 3000 if large else 3
    Path("nested.yaml").write_text(f"name: n\nservices: {{a: {{image: a}}}}\nx-deep: {'{a: ' * depth}1{'}' * depth}\n")
    yield Row("config of nested values, or its refusal", "mezzo config -f nested.yaml 2>refusal || grep nested refusal")


def services(c: Clients, large: bool) -> Iterator[Row]:
    """1 or 50 replicas"""
    replicas = 50 if large else 1
    write_project(replicas=replicas)
    yield Row("up", "mezzo up")
    yield Row("up, unchanged", "mezzo up", times=3)
    yield from reads("services", "ps", "top", "describe s0", "logs s0", "releases", "network addresses", "exec s0.1 true")
    yield from reads("agents", "roles", "frameworks", "sites", "team usage", f"drain {HOST} --dry-run")
    yield from map(c.get, ["/services", "/views/tasks?current=true", "/views/attention", "/services/metrics", "/state"])
    yield Row("Python get_status", c.python.get_status, times=5)
    yield Row("Python view_tasks", lambda: c.python.view_tasks(current=True), times=5)
    yield Row("scale by one", f"mezzo scale s0={replicas + 1}")
    write_project(replicas=replicas, environment={"VERSION": "2"})
    yield Row("up, changed", "mezzo up")
    for command in "rollback", "restart", "stop", "start", "down":
        yield Row(command, f"mezzo {command} p")


def queue(c: Clients, large: bool) -> Iterator[Row]:
    """5 or 10,000 waiting jobs, and an array of as many"""
    count = 10_000 if large else 5
    job = {"name": "j", "task": mezzo.task(IMAGE, ["true"])}
    numbers = iter(range(2 * count + 10))

    def submission() -> dict[str, object]:
        return {"id": f"j{count}-{next(numbers)}", "job": job, "terms": {"hold": True}}

    for _ in range(count):
        c.call("/services/one-offs/submit", submission())
    yield Row("API submit", lambda: c.call("/services/one-offs/submit", submission()), times=5)
    yield Row("Python submit_one_off", lambda: c.python.submit_one_off(submission()), times=5)
    yield from reads("queue", "queue history", "ps", "top")
    yield Row("describe", f"mezzo describe j{count}-0", times=3)
    yield Row("queue change", f"mezzo queue change --priority 1 j{count}-0")
    yield Row("queue kill", f"mezzo queue kill j{count}-0")
    yield Row("run", f"mezzo run -q {IMAGE} true", times=3)
    yield Row("run --array --hold", f"mezzo run -d -q --hold --array {count} {IMAGE} true")
    yield from map(c.get, ["/services/one-offs/queue", "/views/overview?current=true"])
    yield Row("Python start, wait", lambda: c.python.start(job).wait(), times=3)
    yield Row("admin backup create", f"mezzo admin backup create {count}.backup --passphrase-file=secret")


def output(c: Clients, large: bool) -> Iterator[Row]:
    """1 KiB or 200 MiB"""
    size = 200 << 20 if large else 1024
    write_project()
    sh(f"mezzo up; head -c {size} <(yes '2027-01-05T10:00:00Z INFO served path=/api/v1/items status=200 duration=12ms') >lines")
    pipe, copy, name = "cat lines | cat >/dev/null", "cat lines | cat >copy; rm copy", f"o{size}"
    yield Row("cp of a file into a task", "mezzo cp lines s0:/tmp/lines", copy)
    yield Row("cp of a file from a task", "mezzo cp s0:/tmp/lines copy; rm copy", copy)
    yield Row("exec, output", "mezzo exec s0 cat /tmp/lines | cat >/dev/null", pipe)
    yield Row("exec, input", "mezzo exec s0 -- sh -c 'cat >/dev/null' <lines", pipe)
    with subprocess.Popen(["mezzo", "port-forward", "s0", "8080:80"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as forward:
        try:
            until("curl -fI localhost:8080/lines")
            yield Row("port-forward", "curl -fsS localhost:8080/lines | cat >/dev/null", pipe)
        finally:
            forward.terminate()
    yield Row("run, input and output", f"mezzo run -q -i --name {name} {IMAGE} cat <lines | cat >/dev/null", copy)
    yield Row("logs", f"mezzo logs {name} | cat >/dev/null", pipe)
    yield Row("logs --tail", f"mezzo logs --tail 10 {name}", "tail lines", times=3)
    path, task = c.of_task(name)
    yield Row("API /task/file", lambda: c.call(f"{path}/file?{task}&path=stdout"), pipe)
    yield Row("Python output", lambda: c.python.find(name).output(), pipe)
    sh("mezzo down p")


def files(c: Clients, large: bool) -> Iterator[Row]:
    """10 or 19,700 files of 2 kB, in a volume with 1 or 200 MiB of random data"""
    tree = "many" if large else "few"
    write_tree(tree, 19_700 if large else 10)
    write_project(volumes=["data:/data"])
    sh("mezzo up")
    tar = f"tar -cf - {tree} | tar -xf - -C $(mktemp -d -p .)"
    yield Row("cp into a task", f"mezzo cp {tree} s0:/data/", tar)
    yield Row("cp from a task", f"mezzo cp s0:/data/{tree} {tree}.back", tar)
    upload = f"cd {tree}; mezzo run -q --upload {IMAGE} true"
    yield Row("run --upload", upload, tar)
    yield Row("run --upload, unchanged", upload, f"tar -cf - {tree} | openssl sha256")
    sh(f"cd {tree}; mezzo run -q --upload --name {tree} {IMAGE} sh -c 'cp -r . /tmp/out; cp -r /tmp/out out'")
    yield Row("cp of results", f"mezzo cp {tree}:out {tree}.results", tar)
    path, task = c.of_task(tree)
    yield Row("API /task/results", lambda: c.call(f"{path}/results?{task}&path=out"), f"tar -cf - {tree} | cat >/dev/null")
    sh(f"head -c {200 if large else 1}M /dev/urandom >{tree}/random; mezzo cp {tree}/random s0:/data/; mezzo stop p")
    pack, unpack = f"tar -cf - {tree} | gzip -1 >plain.tar.gz", "tar -xzf plain.tar.gz -C $(mktemp -d -p .)"
    yield Row("volumes export", f"mezzo volumes export p_data {tree}.tar.gz", pack)
    yield Row("volumes import", f"mezzo volumes import {HOST} {tree} {tree}.tar.gz", unpack)
    yield Row("volumes snapshot", "mezzo volumes snapshot p_data", pack)
    yield Row("volumes snapshot, unchanged", "mezzo volumes snapshot p_data")
    yield Row("volumes restore", f"mezzo volumes restore p_data --as {tree}_again", unpack)
    yield from reads("volumes", "volumes snapshots")
    sh("mezzo down p")


def images(c: Clients, large: bool) -> Iterator[Row]:
    """an image of 2 or 256 MiB"""
    name = "large" if large else "small"
    write_image("image.tar", os.urandom(254 << 20 if large else 1))
    yield Row("image push", f"mezzo image push image.tar {name}", "openssl sha256 image.tar; dd if=image.tar of=copy bs=1M conv=fsync")
    yield Row("image push, unchanged", f"mezzo image push image.tar {name}", "openssl sha256 image.tar")
    yield Row("first run", f"mezzo run -q upload://{name} true", "tar -xOf image.tar layer.tar | tar -xf - payload; openssl sha256 payload")
    yield from reads("image ls")


def accounts(c: Clients, large: bool) -> Iterator[Row]:
    """1 or 500 accounts"""
    for i in range(500 if large else 1):
        c.call("/users", {"do": "add", "name": f"user-{large:d}-{i}", "teams": ["default"]})
    yield Row("user add", f"mezzo user add ann-{large:d} --team default")
    yield Row("team add", f"mezzo team add team-{large:d} ann-{large:d}")
    yield Row("acl allow", f"mezzo acl allow ann-{large:d} use_host files")
    yield Row("login", f"mezzo login {ACCOUNT} <secret", times=3)
    yield from reads("version", "whoami", "user ls", "team ls", f"acl test {ACCOUNT} run_tasks root", "admin limits", "admin replog status")
    yield from map(c.get, ["/whoami", "/users"])
    yield Row("Python whoami", c.python.whoami, times=5)
    yield Row("Python import", "python3 -c 'import mezzo'", "python3 -c 'import http.client, json, ssl'", times=3)


# The queue comes last, because its jobs stay.
ALL = [accounts, compose, services, output, files, images, queue]
