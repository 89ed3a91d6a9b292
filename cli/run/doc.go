// Package run has the commands for one-off jobs: `mezzo run`, `mpirun` and `queue`. The first two submit a job and follow
// it (jobRun). `mezzo run --group` subscribes as a framework instead (groupRun).
package run
