/* An MPI job that runs for argv[1] steps. In each step, every rank adds its number to the previous
 * sum and sleeps for a second to simulate disk I/O. Then the values of all ranks are summed. */
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

int main(int argc, char **argv)
{
	int rank, size, steps = atoi(argv[1]), sum = 0;

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &size);
	for (int i = 0; i < steps; i++) {
		int mine = sum + rank;

		sleep(1);
		MPI_Allreduce(&mine, &sum, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
	}
	printf("rank %d: sum %d\n", rank, sum);
	fflush(stdout);
	MPI_Finalize();
	return 0;
}
