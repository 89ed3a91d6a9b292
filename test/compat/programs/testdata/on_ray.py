"""on_ray.py GATE TASKS"""

import sys
from urllib.request import urlopen

import ray

gate, tasks = sys.argv[1], int(sys.argv[2])
ray.init()
square = ray.remote(lambda i: int(urlopen(f"{gate}/task/{i}").read()) ** 2)
print("RESULT", sum(ray.get([square.remote(i) for i in range(1, tasks + 1)])))
