"""A Spark job that counts words, with a shuffle. Each partition sleeps to simulate disk I/O.

Usage: words.py PARTITIONS SECONDS_TO_SLEEP
"""
import collections
import sys
import time

from pyspark.sql import SparkSession

PARTS, WAIT = int(sys.argv[1]), float(sys.argv[2])


def read(part):
    time.sleep(WAIT)
    return ["w%d" % (i * i % 997) for i in range(part, 20000, PARTS)]


spark = SparkSession.builder.appName("spark").getOrCreate()
parts = spark.sparkContext.parallelize(range(PARTS), PARTS)
counted = dict(parts.flatMap(read).map(lambda w: (w, 1)).reduceByKey(lambda a, b: a + b, 4).collect())
spark.stop()
assert counted == dict(collections.Counter("w%d" % (i * i % 997) for i in range(20000))), counted
print("counted", sum(counted.values()), "words")
