// Package programs tests unmodified Spark 4, Airflow, Dagster, Ray, Dask and PyTorch on a closed cluster, alone and side by
// side. It also runs the scenario "teams" of `make frameworks`, and the mixed work of `make mixed`.
//
// Each program does the same work, which testdata has in its own terms: every task fetches a number from a server of the test,
// the gate, and the program prints the sum of their squares. The gate holds its answers for as long as a test wants, so a test
// looks at the cluster while it knows which tasks run.
package programs
