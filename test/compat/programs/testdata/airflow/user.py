"""user.py URL DAG [PASSWORD] runs a DAG through Airflow's API. It prints the state of each task, and the result of the task total."""

import json
import sys
import time
from urllib.request import Request, urlopen

url, dag, *password = sys.argv[1:]
login = {"username": "admin", "password": password[0]} if password else None
path = f"/api/v2/dags/{dag}"
headers = {"Content-Type": "application/json"}


def call(method, path, body=None):
    with urlopen(Request(url + path, body and json.dumps(body).encode(), headers, method=method)) as answer:
        return json.load(answer)


while True:  # until the servers have started, and have read the DAG
    try:
        headers["Authorization"] = "Bearer " + call("POST" if login else "GET", "/auth/token", login)["access_token"]
        call("PATCH", path, {"is_paused": False})
        break
    except OSError:
        time.sleep(2)
call("POST", path + "/dagRuns", {"dag_run_id": "test", "logical_date": None})
path += "/dagRuns/test"
while (state := call("GET", path)["state"]) in ("queued", "running"):
    time.sleep(2)
print("run:", state)
for task in call("GET", path + "/taskInstances")["task_instances"]:
    print(f"{task['task_id']}: {task['state']}")
print("RESULT", call("GET", path + "/taskInstances/total/xcomEntries/return_value")["value"])
