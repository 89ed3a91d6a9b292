"""on_dask.py GATE TASKS IMAGE WORKERS CPUS"""

import sys
from urllib.request import urlopen

from distributed import Client

from mezzo.dask import MezzoCluster

gate, tasks, image, workers, cpus = sys.argv[1:]
with MezzoCluster(image, cpus=int(cpus), mem_mb=1024) as cluster, Client(cluster, timeout=600) as client:
    cluster.adapt(minimum=0, maximum=int(workers))
    squares = client.map(lambda i: int(urlopen(f"{gate}/task/{i}").read()) ** 2, range(1, int(tasks) + 1))
    print("RESULT", client.submit(sum, squares).result())
