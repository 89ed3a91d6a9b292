// Package meter converts samples of the kernel's resource counters into usage reports. It produces
// two formats: mezzo's own reports for the master, which include rates between two samples, and
// Mesos's ResourceStatistics. It is pure: the agent takes the samples and passes them in.
//
//mezzo:pure package
package meter
