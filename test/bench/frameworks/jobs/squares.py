"""A DPark job that sums squares, with a shuffle. Each partition sleeps to simulate disk I/O."""
from __future__ import print_function

import os
import time

from dpark import DparkContext

PARTS, WAIT = int(os.environ.get("PARTS", 6)), int(os.environ.get("WAIT", 4))


def read(part):
    time.sleep(WAIT)
    return [(i % 7, i * i) for i in range(part, 3000, PARTS)]


dpark = DparkContext()
parts = dpark.parallelize(range(PARTS), PARTS)
added = dict(parts.flatMap(read).reduceByKey(lambda a, b: a + b, 2).collect())
print("added", sum(added.values()))
