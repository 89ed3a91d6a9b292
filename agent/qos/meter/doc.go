// Package meter converts samples of the kernel's resource counters into usage reports. It produces
// two formats: mezzo's own reports for the master, which include rates between two samples, and
// Mesos's ResourceStatistics. WorkingSet decides which memory counts as used.
// The package is pure: the agent takes the samples and passes them in.
//
//mezzo:pure package
package meter
