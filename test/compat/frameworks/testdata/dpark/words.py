"""A DPark job that counts the words of in/words, and writes the result to out/part-0."""
import login
from dpark import DparkContext

lines = DparkContext().parallelize(open("in/words").readlines(), 4)
counts = lines.flatMap(str.split).map(lambda word: (word, 1)).reduceByKey(lambda a, b: a + b, 2).collect()
with open("out/part-0", "w") as out:
    out.writelines("%s\t%d\n" % pair for pair in counts)
