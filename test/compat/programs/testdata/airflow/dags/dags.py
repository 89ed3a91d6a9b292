import os
from urllib.request import urlopen

from airflow.sdk import dag, task


@task
def square(i):
    return int(urlopen(f"{os.environ['GATE']}/task/{i}").read()) ** 2


@task
def total(squares):
    return sum(squares)


@task
def fail():
    raise ValueError("this task always fails")


def add_squares():
    return total([square.override(task_id=f"square{i}")(i) for i in range(1, int(os.environ["TASKS"]) + 1)])


@dag
def squares():
    add_squares()


@dag
def failures():
    from kubernetes.client import V1Container, V1Pod, V1PodSpec

    # This pod ends before Airflow's code runs in it. So only the pod's status tells the scheduler of the failure.
    broken = V1Pod(spec=V1PodSpec(containers=[V1Container(name="base", command=["sh", "-c", "exit 3"])]))
    square.override(task_id="crash", executor_config={"pod_override": broken})(0)
    add_squares() >> fail() >> square.override(task_id="never")(0)


squares()
failures()
