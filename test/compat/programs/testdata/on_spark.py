"""on_spark.py GATE TASKS"""

import sys
from urllib.request import urlopen

from pyspark import SparkContext

gate, tasks = sys.argv[1], int(sys.argv[2])
with SparkContext() as spark:
    urlopen(f"{gate}/begin/0")
    squares = spark.parallelize(range(1, tasks + 1), tasks).map(lambda i: int(urlopen(f"{gate}/task/{i}").read()) ** 2)
    # The shuffle makes the executors fetch data from each other.
    sums = squares.keyBy(lambda square: square % 2).reduceByKey(lambda a, b: a + b, 2)
    result = sums.values().sum()
    print("RESULT", result, flush=True)
    urlopen(f"{gate}/end/{result}")
