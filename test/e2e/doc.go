// Package e2e tests the built binary on machines with real containerd and cgroups v2
// (`make vm` or `vagrant up` creates them). It launches tasks and compares what mezzo
// reports about them with the kernel's own counters.
//
// An emulated CPU starts programs slowly, so most tests give their tasks 0.5 CPUs or more.
package e2e
