"""Tests mezzo.Scheduler against a scripted master. It needs no cluster: python3 -m unittest tests/test_scheduler.py"""

import json
import queue
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock

import mezzo

CLOSE, SILENCE = "close", "silence"  # end a session's script
REMOVED = [{"type": "ERROR", "error": {"message": "Framework has been removed"}}, CLOSE]  # a script without SUBSCRIBED


def offer(name="o", cpus=1.0):
    resources = [
        {"name": "cpus", "scalar": {"value": cpus}}, {"name": "cpus", "role": "other", "scalar": {"value": 50}},
        {"name": "cpus", "revocable": {}, "scalar": {"value": 50}},
    ]
    return {"type": "OFFERS", "offers": {"offers": [{"id": {"value": name}, "agent_id": {"value": "a"}, "hostname": "h", "resources": resources}]}}


def update(key, state, **fields):
    """Returns a step that reports on the task that the master has stored for a key. A status without a reason has a uuid."""
    def event(master):
        status = {"task_id": {"value": master.value["tasks"][key]["id"]}, "agent_id": {"value": "a"}, "state": state}
        return {"type": "UPDATE", "update": {"status": {**status, **(fields or {"uuid": "dQ=="})}}}
    return event


class Master(ThreadingHTTPServer):
    """Sends one script of events for each subscription. It sends the next event when the scheduler has handled the last one."""

    def __init__(self, *scripts):
        super().__init__(("127.0.0.1", 0), Handler)
        self.scripts = list(scripts)
        self.version, self.value = 0, None
        self.calls = []  # (type, call, the stored states of the tasks at that time)
        self.handled = queue.Queue()
        self.fail = {}  # by type of call, or "PUT": the statuses of the next requests. A PUT with 503 is stored all the same.
        self.redirect = ""
        self.framework_id = "F"
        self.ended = threading.Event()
        self.address = f"127.0.0.1:{self.server_port}"

    def sent(self, kind):
        return [call for name, call, _ in self.calls if name == kind]

    def states_at(self, kind):
        return [states for name, _, states in self.calls if name == kind]


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def answer(self, status, body=None, **headers):
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        if body is not None:
            self.wfile.write(json.dumps(body).encode())

    def serve(self):
        m = self.server
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
        if m.redirect:
            return self.answer(307, Location="//" + m.redirect)
        if self.headers["Authorization"] != "Basic YmF0Y2g6cw==":  # batch:s
            return self.answer(401, "wrong secret")
        if self.path.startswith("/relay/a/task/log?framework=F&"):
            return self.answer(200, {"text": "42\n", "end": True})
        failures = m.fail.get(body["type"] if self.command == "POST" else self.command)
        status = failures.pop(0) if failures else 200
        if self.command == "PUT" and body["version"] != m.version:
            return self.answer(409)
        if self.command == "PUT" and status in (200, 503):
            m.version, m.value = m.version + 1, body["value"]
        if status != 200:
            return self.answer(status)
        if self.command != "POST":
            return self.answer(200, {"version": m.version, "value": m.value})
        m.calls.append((body["type"], body, {key: task["state"] for key, task in (m.value or {"tasks": {}})["tasks"].items()}))
        stream_id = str(len(m.sent("SUBSCRIBE")))
        if body["type"] != "SUBSCRIBE":
            return self.answer(202 if self.headers["Mesos-Stream-Id"] == stream_id else 400)
        if not m.scripts:
            return self.answer(400, "the test expects no further subscription")
        handled = m.handled = queue.Queue()
        script = m.scripts.pop(0)
        self.answer(200, Mesos_Stream_Id=stream_id)
        welcome = [{"type": "SUBSCRIBED", "subscribed": {"framework_id": {"value": m.framework_id}}}, {"type": "HEARTBEAT"}]
        for step in script if script is REMOVED else welcome + script:
            if step == SILENCE:
                m.ended.wait()
            if step in (CLOSE, SILENCE):
                return
            record = json.dumps(step(m) if callable(step) else step).encode()
            self.wfile.write(b"%d\n%s" % (len(record), record))
            handled.get()

    do_GET = do_PUT = do_POST = serve


class Batch(mezzo.Scheduler):
    def on_offer(self, offer):
        for key in self.waiting():
            offer.launch(key, "echo " + key, image="busybox", resources={"cpus": 0.1})

    def on_update(self, key, status):
        self.updates.append((key, status["state"]))

    def done(self):
        self.master.handled.put(None)
        return super().done()


class SchedulerTest(unittest.TestCase):
    def setUp(self):
        self.enterContext(mock.patch("mezzo.scheduler.RETRY_SECONDS", 0))
        self.enterContext(mock.patch("mezzo.scheduler.log"))

    def start(self, *scripts):
        master = Master(*scripts)
        threading.Thread(target=master.serve_forever, args=(0.01,), daemon=True).start()
        for cleanup in (master.server_close, master.shutdown, master.ended.set):
            self.addCleanup(cleanup)
        return master

    def scheduler(self, master, kind=Batch, secret="s", first=(), name="batch"):
        s = kind(name, mezzo.Login((*first, master.address), principal="batch", secret=secret))
        s.master, s.updates = master, []
        return s

    def launched(self, master):
        return [[task["command"]["value"] for task in call["accept"]["operations"][0]["launch"]["task_infos"]] for call in master.sent("ACCEPT")]

    def test_saves_before_launch_and_acknowledgement(self):
        m = self.start([offer(), update("x", "TASK_RUNNING"), update("x", "TASK_RUNNING"), update("x", "TASK_FINISHED")])
        s = self.scheduler(m)
        s.run(["x"])
        self.assertEqual(m.states_at("ACCEPT"), [{"x": "TASK_STAGING"}])
        self.assertEqual(m.states_at("ACKNOWLEDGE"), [{"x": "TASK_RUNNING"}, {"x": "TASK_RUNNING"}, {"x": "TASK_FINISHED"}])
        self.assertEqual(s.updates, [("x", "TASK_RUNNING"), ("x", "TASK_FINISHED")])
        self.assertEqual((m.calls[-1][0], m.value["framework_id"]), ("TEARDOWN", ""))

    def test_declines_and_suppresses(self):
        m = self.start([offer("small", 0.05), offer("o1", 0.3), offer("o2"), offer("spare"), *(update(k, "TASK_FAILED") for k in "wxyz")])
        self.scheduler(m).run("wxyz")
        self.assertEqual(self.launched(m), [["echo w", "echo x", "echo y"], ["echo z"]])
        self.assertEqual([call["decline"]["offer_ids"][0]["value"] for call in m.sent("DECLINE")], ["small", "spare"])
        self.assertEqual(len(m.sent("SUPPRESS")), 1)

    def test_failed_callback_is_not_acknowledged(self):
        class Broken(Batch):
            def on_update(self, key, status):
                raise KeyError(key)

        m = self.start([offer(), update("x", "TASK_FINISHED")], [update("x", "TASK_FINISHED")])
        with self.assertRaises(KeyError):
            self.scheduler(m, Broken).run(["x"])
        self.assertEqual(m.sent("ACKNOWLEDGE"), [])
        s = self.scheduler(m)
        s.run(["x"])
        self.assertEqual((s.updates, len(m.sent("ACCEPT"))), ([("x", "TASK_FINISHED")], 1))

    def test_subscribes_again_and_reconciles(self):
        for ending in (CLOSE, SILENCE):
            with self.subTest(ending), mock.patch("mezzo.scheduler.SILENCE_SECONDS", 2):
                beat, asked = {"type": "HEARTBEAT"}, {"reason": "REASON_RECONCILIATION"}
                m = self.start(
                    [offer(), beat, ending],
                    [update("x", "TASK_UNREACHABLE", **asked), beat, update("x", "TASK_RUNNING", **asked), beat, offer(), update("x", "TASK_FINISHED")],
                )
                self.scheduler(m).run(["x"])
                self.assertEqual([call["framework_id"] for call in m.sent("SUBSCRIBE")], [None, {"value": "F"}])
                task = {"task_id": {"value": m.value["tasks"]["x"]["id"]}, "agent_id": {"value": "a"}}
                self.assertEqual([call["reconcile"]["tasks"] for call in m.sent("RECONCILE")], [[task], [task]])
                self.assertEqual((len(m.sent("ACCEPT")), len(m.sent("ACKNOWLEDGE"))), (1, 1))

    def test_launches_again_only_what_never_started(self):
        gone = {"reason": "REASON_RECONCILIATION"}
        m = self.start(
            [offer(), update("ran", "TASK_RUNNING"), CLOSE],
            [update("ran", "TASK_GONE", **gone), update("lost", "TASK_GONE", **gone), offer(), update("lost", "TASK_FINISHED")],
        )
        self.scheduler(m).run(["ran", "lost"])
        self.assertEqual(self.launched(m), [["echo ran", "echo lost"], ["echo lost"]])
        ids = [task["task_id"]["value"] for call in m.sent("ACCEPT") for task in call["accept"]["operations"][0]["launch"]["task_infos"]]
        self.assertEqual((len(set(ids)), len(m.sent("REVIVE"))), (3, 1))

    def test_launches_nothing_after_a_failed_save(self):
        for status in (409, 429, 503):
            with self.subTest(status):
                lost = [update("x", "TASK_GONE", reason="REASON_RECONCILIATION")] if status == 503 else []
                m = self.start([offer("first")], [*lost, offer("second"), update("x", "TASK_FINISHED")])
                m.fail["PUT"] = [200, status]
                self.scheduler(m).run(["x"])
                self.assertEqual([call["accept"]["offer_ids"] for call in m.sent("ACCEPT")], [[{"value": "second"}]])

    def test_subscribes_again_if_the_leader_does_not_know_it(self):
        m = self.start([offer(cpus=0)], [offer(), update("x", "TASK_FINISHED")])
        m.fail["DECLINE"] = [403]
        self.scheduler(m).run(["x"])
        self.assertEqual(len(m.sent("SUBSCRIBE")), 2)

    def test_results_and_further_tasks_are_saved_with_the_update(self):
        class Chain(Batch):
            def on_update(self, key, status):
                if status["state"] == "TASK_FAILED":
                    self.retry(key)
                elif key == "x":
                    self.add("after " + self.output(key).strip())

        m = self.start([offer(), update("x", "TASK_FAILED"), offer(), update("x", "TASK_FINISHED"), offer(), update("after 42", "TASK_FINISHED")])
        self.scheduler(m, Chain).run(["x"])
        self.assertEqual(m.states_at("ACKNOWLEDGE")[:2], [{"x": "WAITING"}, {"x": "TASK_FINISHED", "after 42": "WAITING"}])
        self.assertEqual((self.launched(m), len(m.sent("REVIVE"))), ([["echo x"], ["echo x"], ["echo after 42"]], 2))

    def test_a_later_run_reads_the_output_of_an_earlier_one(self):
        m = self.start([offer(), update("x", "TASK_FINISHED")], [])
        self.scheduler(m).run(["x"])
        m.framework_id = "G"  # The first run has removed its framework.
        s = self.scheduler(m)
        s.run(["x"])
        self.assertEqual(s.output("x"), "42\n")

    def test_refuses_the_state_of_another_framework(self):
        m = self.start([offer(), update("x", "TASK_FINISHED")], [])
        self.scheduler(m).run(["x"])
        with self.assertRaisesRegex(mezzo.Error, "state of the framework 'batch'"):
            self.scheduler(m, name="other").run(["x"])
        self.assertEqual(len(m.sent("SUBSCRIBE")), 1)

    def test_repeats_a_teardown_that_has_failed(self):
        m = self.start([offer(), update("x", "TASK_FINISHED")], [])
        m.fail["TEARDOWN"] = [503]
        self.scheduler(m).run(["x"])
        self.assertEqual([call["framework_id"] for call in m.sent("SUBSCRIBE")], [None, {"value": "F"}])
        self.assertEqual((len(m.sent("TEARDOWN")), m.value["framework_id"]), (1, ""))

    def test_ends_if_only_the_answer_to_its_teardown_was_lost(self):
        m = self.start([offer(), update("x", "TASK_FINISHED")], REMOVED)
        m.fail["TEARDOWN"] = [503]
        self.scheduler(m).run(["x"])
        self.assertEqual((len(m.sent("SUBSCRIBE")), m.value["framework_id"]), (2, ""))

    def test_new_work_gets_a_new_framework_after_a_lost_answer_to_a_teardown(self):
        m = self.start(REMOVED, [offer(), update("x", "TASK_FINISHED")])
        m.value = {"framework_id": "", "tearing_down": "E", "tasks": {}}
        self.scheduler(m).run(["x"])
        self.assertEqual([call["framework_id"] for call in m.sent("SUBSCRIBE")], [{"value": "E"}, None])

    def test_refuses_a_second_launch(self):
        class Twice(Batch):
            def on_offer(self, offer):
                for _ in range(2):
                    offer.launch("x", "true", image="busybox", resources={"cpus": 0.1})

        m = self.start([offer()])
        with self.assertRaisesRegex(mezzo.Error, "could run twice"):
            self.scheduler(m, Twice).run(["x"])
        self.assertEqual(m.sent("ACCEPT"), [])

    def test_finds_the_leader(self):
        m, follower = self.start([offer(), update("x", "TASK_FINISHED")]), self.start()
        follower.redirect = m.address
        self.scheduler(m, first=[follower.address]).run(["x"])
        self.assertEqual(len(m.sent("ACCEPT")), 1)

    def test_ends_if_it_is_refused(self):
        m = self.start([{"type": "ERROR", "error": {"message": "Framework failed over"}}])
        with self.assertRaisesRegex(mezzo.LoginRequired, "wrong secret"):
            self.scheduler(m, secret="wrong").run(["x"])
        with self.assertRaisesRegex(mezzo.Error, "failed over"):
            self.scheduler(m).run(["x"])
