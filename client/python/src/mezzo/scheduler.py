"""The session of a framework with the masters. docs/frameworks/writing.md shows how to use it."""

import http.client
import json
import secrets
import time
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from .client import Client, log, read_log
from .errors import Error, Refused, Unavailable
from .login import Login
from .transport import MAX_LINE_BYTES, Request

PATH = "/api/v1/scheduler"
SILENCE_SECONDS = 45.0  # three heartbeats
RETRY_SECONDS = 1.0  # between two sessions
REMOVED = "Framework has been removed"  # Mesos's ERROR for an ID after its TEARDOWN

WAITING = "WAITING"  # the state of a task that the scheduler has yet to launch
# The states of a task that was launched and has not ended.
LAUNCHED = frozenset({"TASK_STAGING", "TASK_STARTING", "TASK_RUNNING", "TASK_KILLING", "TASK_UNREACHABLE"})

Message = dict[str, Any]  # a message of Mesos's v1 API, as JSON


class Scheduler:
    """The base class of a framework. A subclass decides what runs where, in on_offer and on_update.

    Each task has a key that you choose. The class stores the tasks in the masters' replicated log, and resumes from there after a
    crash, a failover or a broken connection. It launches a key again only if its task never started, or if you call retry.

    The methods are called one at a time, from run. A change that they make to self.state or self.tasks is saved when they
    return. Other attributes are not saved, so don't keep decisions in them. The state must be JSON, and at most 1 MiB.
    """

    def __init__(self, name: str, login: Login | None = None, *, user: str = "nobody", info: Mapping[str, Any] | None = None) -> None:
        """name is that of the framework, and user is the Unix user of tasks without an image. info adds to the FrameworkInfo.

        login must be that of an account with the access level framework. By default it is the stored login. An account stores
        one state, so each framework needs its own account.
        """
        self.name = name
        self.client = Client(login=login, patience=0)  # run repeats the whole session
        self.state: dict[str, Any] = {"framework_id": "", "tasks": {}}  # you can add keys
        self._info = {
            "name": name, "user": user, "roles": [self.client.transport.login().principal or "*"],
            "checkpoint": True, "failover_timeout": 7 * 24 * 3600,
            "capabilities": [{"type": "MULTI_ROLE"}, {"type": "PARTITION_AWARE"}], **(info or {}),
        }
        self._version = 0  # of the stored state
        self._saved = ""  # the stored state, as JSON
        self._framework_id = ""  # of this session; unlike the one in the state, it is still there for the TEARDOWN
        self._stream_id = ""
        self._unconfirmed: dict[str, str] = {}  # by task ID, the agents of the tasks of earlier sessions
        self._needs_offers = False  # a key has begun to wait since the last REVIVE

    @property
    def tasks(self) -> dict[str, dict[str, Any]]:
        """Has the "state", "id", "agent" and "framework" of each key's task. You can add fields, and delete tasks that have ended."""
        tasks: dict[str, dict[str, Any]] = self.state["tasks"]
        return tasks

    def on_offer(self, offer: "Offer") -> None:
        """Is called for each offer while a key waits. Call offer.launch, or do nothing to decline the offer."""
        raise NotImplementedError("a scheduler needs the method on_offer")

    def on_update(self, key: str, status: Message) -> None:
        """Is called with the TaskStatus when the state of a task changes. After a crash, the latest call may be repeated."""

    def on_event(self, event: Message) -> None:
        """Is called after each event, such as the HEARTBEAT that comes every 15 seconds."""

    def done(self) -> bool:
        """Reports whether run should remove the framework and return. By default that is when all tasks have ended."""
        return not any(task["state"] == WAITING or task["state"] in LAUNCHED for task in self.tasks.values())

    def add(self, key: str) -> None:
        """Makes a key wait for an offer, unless self.tasks has that key already."""
        if key not in self.tasks:
            self._wait(key)

    def retry(self, key: str) -> None:
        """Makes a key wait again whose task has ended."""
        if self.tasks[key]["state"] in LAUNCHED:
            raise Error(f"the task of {key!r} may still run: kill it, and retry it in on_update", reason="conflict")
        self._wait(key)

    def waiting(self) -> list[str]:
        """Returns the keys that wait for an offer, the oldest first."""
        return [key for key, task in self.tasks.items() if task["state"] == WAITING]

    def kill(self, key: str) -> None:
        """Asks the master to kill a launched task. The request can get lost, so repeat it until on_update reports the end."""
        task = self.tasks[key]
        self.call("KILL", task_id={"value": task["id"]}, agent_id={"value": task["agent"]})

    def output(self, key: str) -> str:
        """Returns the standard output of a task, from the log on its agent."""
        return read_log(self.client.get_log(*self._address(key), stream="stdout", tail="all", raw=True))

    def read_file(self, key: str, path: str) -> bytes:
        """Returns a file that a task has written below $MESOS_SANDBOX. It raises Refused with the status 404 if there is none."""
        return self.client.get_file(*self._address(key), path)

    def call(self, kind: str, **fields: Any) -> None:
        """Sends any call of the scheduler API, as in call("REQUEST", requests=[...])."""
        body = {"type": kind, "framework_id": {"value": self._framework_id}, kind.lower(): fields or None}
        try:
            self.client.transport.read(Request("POST", PATH, body=body, headers={"Mesos-Stream-Id": self._stream_id}))
        except Refused as e:
            if e.status == 403:  # The leader does not know this subscription.
                raise Unavailable(f"{kind}: {e}") from e
            raise

    def run(self, keys: Iterable[str] = ()) -> None:
        """Adds keys to the stored tasks, and schedules until done. It waits for a leader without a time limit.

        It raises Error if the masters refuse the framework, if the account stores the state of a framework with another name, or if
        another instance has taken over. An exception from one of your methods also ends it, unless it says that a master or an agent
        is unavailable or busy: run then subscribes again. The tasks keep running in each case.
        """
        keys = list(keys)
        while True:
            try:
                return self._session(keys)
            except (Unavailable, Refused) as e:
                if isinstance(e, Refused) and e.status not in (409, 429):
                    raise
                log.warning("%s; trying again", e)
                time.sleep(RETRY_SECONDS)

    def _session(self, keys: list[str]) -> None:
        """Runs one subscription. It begins with the stored state, because the outcome of the last write may be unknown."""
        stored = self.client.get_framework_state()
        self._version, self._saved = stored["version"], json.dumps(stored["value"])
        self.state = {"framework_name": self.name, "framework_id": "", "tasks": {}, **(stored["value"] or {})}
        if self.state["framework_name"] != self.name:
            raise Error(
                f"this account stores the state of the framework {self.state['framework_name']!r}; "
                f"give {self.name!r} its own account, or clear that state as docs/frameworks/writing.md#start-over shows",
                reason="conflict",
            )
        self._unconfirmed = {task["id"]: task["agent"] for task in self.tasks.values() if task["state"] in LAUNCHED}
        for key in keys:
            self.add(key)
        self._needs_offers = False  # A new subscription gets offers.
        known_id = self.state["framework_id"] or self.state.get("tearing_down")
        known = {"value": known_id} if known_id else None
        body = {"type": "SUBSCRIBE", "framework_id": known, "subscribe": {"framework_info": {**self._info, "id": known}}}
        with self.client.transport.open(Request("POST", PATH, body=body, headers={"Accept": "application/json"}), SILENCE_SECONDS) as stream:
            self._stream_id = stream.headers["Mesos-Stream-Id"]
            for event in _events(stream):
                if "tearing_down" in self.state and event["type"] == "ERROR" and event["error"]["message"] == REMOVED:
                    self._end_teardown()
                    if self.done():
                        return
                    raise Unavailable("the previous run has removed its framework")
                self._handle(event)
                self.on_event(event)
                self._save()
                if self.done():
                    self.state.update(framework_id="", tearing_down=self._framework_id)  # The TEARDOWN or its answer may get lost.
                    self._save()
                    self.call("TEARDOWN")
                    self._end_teardown()
                    return
                if self._needs_offers:
                    self._needs_offers = False
                    self.call("REVIVE")

    def _end_teardown(self) -> None:
        """Forgets the framework's ID, which can't be used after its TEARDOWN."""
        del self.state["tearing_down"]
        self._save()

    def _handle(self, event: Message) -> None:
        if event["type"] == "SUBSCRIBED":
            log.info("subscribed; if no task starts, run: mezzo frameworks explain %s", self.name)
            self._framework_id = self.state["framework_id"] = event["subscribed"]["framework_id"]["value"]
            self.state.pop("tearing_down", None)
        elif event["type"] == "HEARTBEAT" and self._unconfirmed:  # The first one follows SUBSCRIBED.
            tasks = [{"task_id": {"value": task}, "agent_id": {"value": agent}} for task, agent in self._unconfirmed.items()]
            self.call("RECONCILE", tasks=tasks)
        elif event["type"] == "OFFERS":
            for offer in event["offers"].get("offers", []):
                self._answer(Offer(self, offer))
        elif event["type"] == "UPDATE":
            self._update(event["update"]["status"])
        elif event["type"] == "ERROR":
            raise Error(event["error"]["message"], reason="failed")

    def _answer(self, offer: "Offer") -> None:
        if self.waiting():
            self.on_offer(offer)
        else:
            self.call("SUPPRESS")
        if not offer.launches:
            self.call("DECLINE", offer_ids=[offer.message["id"]])
            return
        self._save()  # After a crash, the state must name each task that may exist.
        launch = {"type": "LAUNCH", "launch": {"task_infos": offer.launches}}
        self.call("ACCEPT", offer_ids=[offer.message["id"]], operations=[launch], filters={"refuse_seconds": 0})

    def _update(self, status: Message) -> None:
        task_id, state = status["task_id"]["value"], status["state"]
        if state != "TASK_UNREACHABLE":  # A new leader sends no update when an admin removes the agent of such a task.
            self._unconfirmed.pop(task_id, None)
        key = next((key for key, task in self.tasks.items() if task["id"] == task_id and task["state"] in LAUNCHED), None)
        if key is not None and state not in (self.tasks[key]["state"], "TASK_STAGING"):
            log.info("%s %s %s", task_id, state, status.get("message", ""))
            unknown = state == "TASK_GONE" and status.get("reason") == "REASON_RECONCILIATION"
            if self.tasks[key]["state"] == "TASK_STAGING" and (unknown or state == "TASK_DROPPED"):  # It never started.
                self._wait(key)
            else:
                self.tasks[key]["state"] = state
                self.on_update(key, status)
            self._save()  # After the acknowledgement, the master forgets a task that has ended.
        if "uuid" in status:
            self.call("ACKNOWLEDGE", agent_id=status["agent_id"], task_id=status["task_id"], uuid=status["uuid"])

    def _address(self, key: str) -> tuple[str, str, str]:
        """Returns the IDs of a task's agent, of its framework, which may be that of an earlier run, and of the task."""
        task = self.tasks[key]
        return task["agent"], task.get("framework", self._framework_id), task["id"]

    def _wait(self, key: str) -> None:
        self.tasks.setdefault(key, {}).update(state=WAITING, id="", agent="")
        self._needs_offers = True

    def _save(self) -> None:
        """Stores the state if it has changed. It raises Refused with the status 409 if another instance has stored one."""
        text = json.dumps(self.state)
        if text != self._saved:
            self._version = self.client.put_framework_state({"version": self._version, "value": self.state})["version"]
            self._saved = text


class Offer:
    """The free resources of one agent. It is valid only during the call of on_offer."""

    def __init__(self, scheduler: Scheduler, message: Message) -> None:
        self.message = message  # the Offer of Mesos's API, with the agent's attributes
        self.agent: str = message["agent_id"]["value"]
        self.host: str = message["hostname"]
        self.free: dict[str, float] = {}  # the unreserved resources that no launch has taken, such as {"cpus": 2.0, "mem": 4096.0}
        self.launches: list[Message] = []  # the TaskInfos so far
        self._scheduler = scheduler
        for r in message.get("resources", []):
            if "scalar" in r and r.get("role", "*") == "*" and not {"reservations", "revocable", "disk"} & r.keys():
                self.free[r["name"]] = self.free.get(r["name"], 0) + r["scalar"]["value"]

    def launch(self, key: str, command: str, *, image: str, resources: Mapping[str, float], **fields: Any) -> bool:
        """Launches a shell command for a waiting key if its resources are free, and reports whether they were. "mem" is in MiB.

        The task runs in the image, on the cluster network. If image is empty, it runs on the agent's own files, which needs a host
        permission. fields add to the TaskInfo, or replace its fields.
        """
        scheduler = self._scheduler
        if scheduler.tasks[key]["state"] != WAITING:
            raise Error(f"{key!r} does not wait, so its command could run twice: take the keys from waiting()", reason="conflict")
        left = {name: round(self.free.get(name, 0) - amount, 3) for name, amount in resources.items()}
        if any(amount < 0 for amount in left.values()):
            return False
        self.free.update(left)
        task_id = f"{scheduler.name}-{secrets.token_hex(6)}"  # A new ID keeps late updates about an earlier task apart.
        info: Message = {
            "name": scheduler.name, "task_id": {"value": task_id}, "agent_id": {"value": self.agent}, "command": {"value": command},
            "resources": [{"name": name, "type": "SCALAR", "scalar": {"value": amount}} for name, amount in resources.items()],
        }
        if image:
            info["container"] = {"type": "DOCKER", "docker": {"image": image, "network": "USER"}, "network_infos": [{"name": "mezzo"}]}
        info.update(fields)
        self.launches.append(info)
        scheduler.tasks[key].update(state="TASK_STAGING", id=info["task_id"]["value"], agent=self.agent, framework=scheduler._framework_id)
        return True


def _events(stream: http.client.HTTPResponse) -> Iterator[Message]:
    """Decodes RecordIO: a length in bytes, a newline, and then that many bytes. It raises Unavailable at the end of the stream."""
    try:
        while (line := stream.readline(20)).endswith(b"\n"):
            if not 0 < int(line) <= MAX_LINE_BYTES:
                raise ValueError(f"a record has {int(line)} bytes")
            yield json.loads(stream.read(int(line)))
    except (OSError, ValueError, http.client.HTTPException) as e:
        raise Unavailable(f"the subscription broke: {e}") from e
    raise Unavailable("the master has ended the subscription")
