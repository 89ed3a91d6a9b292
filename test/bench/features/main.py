"""Prints the CPU time of each feature on a secured cluster, for a small and a large input: `make bench BENCH=features`. It needs root.

Each figure adds up the client, the daemons and the containers, without kernel threads. PLAIN is the usual tool with the large input.
"""

import argparse
import collections
import functools
from typing import TYPE_CHECKING

import machine

if TYPE_CHECKING:
    from features import Work


def milliseconds(cluster: machine.Cluster, work: Work, times: int) -> collections.Counter[str]:
    """Returns the CPU time of the cheapest of some runs, by process."""
    run = functools.partial(machine.sh, work) if isinstance(work, str) else work
    best = min((cluster.measure(run) for _ in range(times)), key=collections.Counter.total)
    return collections.Counter({name: 1000 * seconds for name, seconds in best.items()})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", default="bin/mezzo", help="the binary to measure")
    parser.add_argument("--only", default="", help="groups of rows, such as files,images")
    parser.add_argument("--quick", action="store_true", help="leave out the large inputs")
    flags = parser.parse_args()
    machine.enter(flags.bin)
    import features  # It needs the Python package, which enter has put on the path.

    groups = {group.__name__: group for group in features.ALL}
    wanted = flags.only.split(",") if flags.only else list(groups)
    if unknown := set(wanted) - set(groups):
        parser.error(f"--only: {min(unknown)} is unknown; choose from {', '.join(groups)}")
    cluster = machine.Cluster()
    clients = features.Clients(cluster)
    for name in filter(wanted.__contains__, groups):
        print(f"\n{name}: {groups[name].__doc__}\n{'CPU MS':42}{'SMALL':>8}{'LARGE':>8}{'PLAIN':>8}{'RATIO':>7}  LARGE, BY PROCESS")
        small = {row.name: milliseconds(cluster, row.work, row.times).total() for row in groups[name](clients, False)}
        if flags.quick:
            print("\n".join(f"{row:42}{ms:8.1f}" for row, ms in small.items()))
            continue
        for row in groups[name](clients, True):
            large, compared = milliseconds(cluster, row.work, row.times), ""
            if row.plain:
                plain = milliseconds(cluster, row.plain, row.times)["client"]
                compared = f"{plain:8.0f}{large.total() / plain:7.1f}"
            parts = ", ".join(f"{process} {ms:.0f}" for process, ms in large.most_common() if ms >= 0.5)
            print(f"{row.name:42}{small[row.name]:8.1f}{large.total():8.1f}{compared:15}  {parts}")


if __name__ == "__main__":
    main()
