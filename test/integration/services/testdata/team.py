"""A pymesos framework that knows nothing of lending. It never suppresses offers, and prints each status update.

Usage: team.py MASTER ROLE PRINCIPAL SECRET KIND...

It launches one task with 2 CPUs for each KIND, each after the one before it runs. A "command" sleeps. A
"stubborn" task runs in an executor, this same program, that ignores kills and shutdowns.
"""
import os
import sys
import time

from pymesos import Executor, MesosExecutorDriver, MesosSchedulerDriver, Scheduler


def resources(cpus):
    return [{"name": name, "type": "SCALAR", "scalar": {"value": n}} for name, n in (("cpus", cpus), ("mem", 128))]


class Stubborn(Executor):
    def launchTask(self, driver, task):
        driver.sendStatusUpdate({"task_id": task["task_id"], "state": "TASK_RUNNING", "timestamp": time.time()})

    def shutdown(self, driver):
        time.sleep(100000)


class Team(Scheduler):
    def __init__(self, kinds):
        self.kinds, self.launched, self.running = kinds, 0, set()

    def resourceOffers(self, driver, offers):
        for offer in offers:
            has = {r["name"]: r["scalar"]["value"] for r in offer["resources"] if r["type"] == "SCALAR"}
            tasks = []
            if len(self.running) == self.launched < len(self.kinds) and has.get("cpus", 0) >= 2 and has.get("mem", 0) >= 256:
                tasks.append(self.task(offer, self.kinds[self.launched]))
            driver.launchTasks(offer["id"], tasks, {"refuse_seconds": 0})

    def task(self, offer, kind):
        self.launched += 1
        task = {"task_id": {"value": "t%d" % self.launched}, "name": kind, "agent_id": offer["agent_id"]}
        if kind == "command":
            return dict(task, resources=resources(2), command={"value": "exec sleep 100000"})
        path = {"variables": [{"name": "PYTHONPATH", "value": os.environ["PYTHONPATH"]}]}
        return dict(task, resources=resources(1.5), executor={
            "executor_id": {"value": kind}, "resources": resources(0.5), "shutdown_grace_period": {"nanoseconds": 10**14},
            "command": {"value": "exec %s %s" % (sys.executable, __file__), "environment": path},
        })

    def statusUpdate(self, driver, update):
        print(update["task_id"]["value"], update["state"], update.get("reason", ""), update.get("message", ""))
        if update["state"] == "TASK_RUNNING":
            self.running.add(update["task_id"]["value"])


if len(sys.argv) == 1:
    MesosExecutorDriver(Stubborn()).run()
else:
    master, role, principal, secret = sys.argv[1:5]
    info = {"user": "root", "name": role + "-team", "hostname": "localhost", "role": role}
    MesosSchedulerDriver(Team(sys.argv[5:]), info, master, principal=principal, secret=secret).run()
