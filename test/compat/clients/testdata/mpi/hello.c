/* The MPI program of the tests. Each rank prints its number, its executor's ID, and the sum of
 * rank + 1 over all ranks, which shows that the ranks can communicate. The first argument is an
 * empty directory that all ranks can write, and the optional second one is the exit code. */
#include <fcntl.h>
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* meet waits for all ranks, without MPI. It avoids a deadlock in MPI_Finalize of MPICH before 4.2
 * (https://github.com/pmodels/mpich/pull/6596). There, a rank waits until its peers acknowledge
 * what it has sent over TCP, and then it stops answering them. That is safe only if each rank has
 * sent to all others, and answers none of them before it has asked for its own acknowledgements. */
static void meet(const char *dir, int rank, int size)
{
	char path[4096];

	snprintf(path, sizeof path, "%s/%d", dir, rank);
	if (close(creat(path, 0644)) != 0) {
		perror(path);
		MPI_Abort(MPI_COMM_WORLD, 99);
	}
	for (int peer = 0; peer < size; peer++) {
		snprintf(path, sizeof path, "%s/%d", dir, peer);
		while (access(path, F_OK) != 0)
			usleep(10000);
	}
}

int main(int argc, char **argv)
{
	int rank, size, sum = 0;

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &size);
	for (int step = 0; step < size; step++) {
		int mine = rank + 1, theirs;

		MPI_Sendrecv(&mine, 1, MPI_INT, (rank + step) % size, 0, &theirs, 1, MPI_INT, (rank + size - step) % size, 0,
			     MPI_COMM_WORLD, MPI_STATUS_IGNORE);
		sum += theirs;
	}
	printf("rank %d of %d: sum %d, parent %s\n", rank, size, sum, getenv("MESOS_EXECUTOR_ID"));
	fflush(stdout);
	meet(argv[1], rank, size);
	MPI_Finalize();
	return argc > 2 ? atoi(argv[2]) : 0;
}
