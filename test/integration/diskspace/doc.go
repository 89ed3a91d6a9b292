// Package diskspace tests what a task can do to its neighbours by filling the disk. It runs the built mezzo on a small ext4
// file system without project quotas. test/e2e has the test with quotas.
package diskspace
