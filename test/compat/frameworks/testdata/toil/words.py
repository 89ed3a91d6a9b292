"""A Toil workflow that counts the words of in/words, and writes the result to out/part-0."""
from collections import Counter

import login
from toil.common import Toil
from toil.job import Job

SIZE = {"cores": 1, "memory": "512M", "disk": "100M"}


def count(lines):
    return Counter(word for line in lines for word in line.split())


def add(parts):
    return sum(parts, Counter())


def split(job, lines):
    parts = [job.addChildFn(count, lines[i::3], **SIZE).rv() for i in range(3)]
    return job.addFollowOnFn(add, parts, **SIZE).rv()


if __name__ == "__main__":
    with Toil(Job.Runner.getDefaultArgumentParser().parse_args()) as toil:
        counts = toil.start(Job.wrapJobFn(split, open("in/words").readlines(), **SIZE))
    with open("out/part-0", "w") as out:
        out.writelines("%s\t%d\n" % pair for pair in counts.items())
