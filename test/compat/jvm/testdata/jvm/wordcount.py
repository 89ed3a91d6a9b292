"""Counts words with a Spark job that includes a shuffle, and checks the result in plain Python."""
import collections

from pyspark.sql import SparkSession

spark = SparkSession.builder.appName("wordcount").getOrCreate()
words = [w for i in range(5000) for w in ("w%d" % (i * i % 997), "w%d" % (i % 31), "the")]
pairs = spark.sparkContext.parallelize(words, 4).map(lambda w: (w, 1))
counted = dict(pairs.reduceByKey(lambda a, b: a + b, 4).collect())
spark.stop()
assert counted == dict(collections.Counter(words)), counted
print("counted", len(counted), "words")
