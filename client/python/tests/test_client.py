import dataclasses
import os
import subprocess
import sys
from contextlib import ExitStack

import pytest
from conftest import TIMEOUT, active, lose_leader, until

import mezzo
from mezzo.login import load


def test_uses_the_login_of_the_commands(client: mezzo.Client) -> None:
    me = client.whoami()
    assert (me["principal"], me["teams"]) == ("shop", ["shop"])
    with pytest.raises(mezzo.Refused) as refusal:
        mezzo.Client(team="other").get_status()
    assert refusal.value.status == 403


def test_each_master_leads_to_the_leader() -> None:
    for master in load().masters:
        assert not mezzo.Client(login=dataclasses.replace(load(), masters=(master,))).get_status().get("projects")


def test_logs_in_with_a_password() -> None:
    login = mezzo.Login(load().masters, authority=load().authority, principal="shop", secret=os.environ["TEST_SECRET"])
    assert mezzo.Client(login=login).whoami()["principal"] == "shop"


def test_a_bad_login_names_the_fix() -> None:
    with pytest.raises(mezzo.LoginRequired, match="mezzo login"):
        mezzo.Client(login=dataclasses.replace(load(), token="wrong")).get_status()


def test_an_agent_gets_no_token() -> None:
    with pytest.raises(mezzo.LoginRequired, match="not a master"):
        mezzo.Client(login=dataclasses.replace(load(), masters=(os.environ["TEST_AGENT"],))).whoami()


def test_runs_a_job(client: mezzo.Client, image: str) -> None:
    job = client.start({"name": "hello", "task": mezzo.task(image, ["sh", "-c", "echo $WORD; exit 3"], env={"WORD": "hello"})})
    assert job.wait(TIMEOUT)["exit_code"] == 3
    assert job.output() == "hello\n"


def test_holds_changes_and_releases_by_name(client: mezzo.Client, image: str) -> None:
    client.start({"name": "first", "task": mezzo.task(image, ["true"])}, terms={"hold": True})
    second = client.start({"name": "second", "task": mezzo.task(image, ["true"])}, terms={"after": [{"id": "first"}]})
    client.find("second").change(priority=7, mem_mb=48)
    client.find("first").release()
    last = second.wait(TIMEOUT)
    assert (last["state"], last["priority"], last["size"]["mem_mb"]) == ("finished", 7, 48)


def test_a_bare_name_does_not_end_a_colleagues_job(client: mezzo.Client, image: str, monkeypatch: pytest.MonkeyPatch) -> None:
    job = client.start({"name": "theirs", "task": mezzo.task(image, ["true"])}, terms={"hold": True})
    get = client.get_one_off
    monkeypatch.setattr(client, "get_one_off", lambda *args, **options: {**get(*args, **options), "of_colleague": True})
    with pytest.raises(mezzo.Error, match="shop/theirs"):
        client.find("theirs").kill()
    client.find("shop/theirs").kill()
    assert job.wait(TIMEOUT)["state"] == "killed"


def test_a_retry_has_its_own_output(client: mezzo.Client, image: str) -> None:
    job = client.start({"name": "again", "task": mezzo.task(image, ["sh", "-c", "echo $MESOS_TASK_ID; exit 1"])}, terms={"retries": 1})
    assert job.wait(TIMEOUT)["retried"] == 1
    assert job.output() == f"{job.id}~2\n"


def test_waits_for_an_array(client: mezzo.Client, image: str) -> None:
    task = mezzo.task(image, ["sh", "-c", "echo $MEZZO_ARRAY_INDEX"])
    job = client.start({"name": "array", "task": task}, terms={"array": 3}, attached=False)
    assert job.wait(TIMEOUT)["state"] == "finished"
    assert [element["state"] for element in client.get_queue(array=job.id)["jobs"] or []] == ["finished"] * 3
    with pytest.raises(mezzo.Error, match=f"{job.id}.INDEX"):
        job.output()
    assert client.find(f"{job.id}.2").output() == "2\n"


def test_a_refusal_has_the_reason(client: mezzo.Client, image: str) -> None:
    with pytest.raises(mezzo.Refused, match="letters, digits") as refusal:
        client.start({"name": "no spaces", "task": mezzo.task(image)})
    assert refusal.value.status == 400


def test_a_job_without_a_stream_is_killed(client: mezzo.Client, image: str) -> None:
    with ExitStack() as jobs, pytest.raises(mezzo.Refused, match="streams"):
        for _ in range(20):  # the team may have 8 streams
            jobs.enter_context(client.start({"name": "many", "task": mezzo.task(image, cpus=1000)}, attached=False))
    until("no job is left", lambda: not active(client, "many"))


NOTEBOOK = """
import mezzo, sys, time
job = mezzo.Client().start({"name": "orphan", "task": mezzo.task(sys.argv[1], ["sh", "-c", "trap '' TERM; sleep 3600"])})
job.wait_running()
print(job.id, flush=True)
time.sleep(3600)
"""


def test_jobs_outlast_a_leader_but_not_their_process(client: mezzo.Client, image: str) -> None:
    with client.start({"name": "kept", "task": mezzo.task(image, ["sh", "-c", "trap exit TERM; sleep 3600 & wait"])}) as kept:
        with subprocess.Popen([sys.executable, "-c", NOTEBOOK, image], stdout=subprocess.PIPE, text=True) as notebook:
            assert notebook.stdout
            orphan = notebook.stdout.readline().strip()
            notebook.kill()
        assert active(client, "orphan") == [orphan]
        lose_leader()
        # The new leader gives both jobs the same minute. Only the orphan ignores SIGTERM, so it would end last.
        until("the orphan has ended", lambda: "ended" in client.get_one_off(orphan))
        assert client.get_one_off(orphan)["state"] == "killed"
        assert client.get_one_off(kept.id)["state"] == "running"
    assert kept.wait(TIMEOUT)["state"] == "killed"
