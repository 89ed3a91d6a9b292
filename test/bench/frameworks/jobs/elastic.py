"""A Spark job for dynamic allocation: it works, idles and works again.

Usage: elastic.py PREFIX

It finishes step N when the file PREFIX + N exists.
"""
import os
import sys
import time

from pyspark.sql import SparkSession

PREFIX = sys.argv[1]


def finish(step):
    while not os.path.exists(PREFIX + str(step)):
        time.sleep(0.2)


def work(step):
    def square(n):
        finish(step)
        return n * n

    return spark.sparkContext.parallelize(range(4), 4).map(square).sum()


spark = SparkSession.builder.appName("elastic").getOrCreate()
first = work(0)
finish(1)
second = work(2)
spark.stop()
assert first == second == 14, (first, second)
print("both sums are correct")
