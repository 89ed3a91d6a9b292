// Package prober runs one attempt of a task's check: an HTTP request, a TCP connection, or a command
// in the task's container. HTTP and TCP checks connect to the loopback address in the task's network
// namespace. Package mezzo/agent/probe decides when attempts run and what their results mean.
//
// An attempt never takes longer than its context allows. It returns an outcome rather than an error,
// because a task's failure to respond is a valid result.
//
// Source: mesos checks/checker_process.cpp.
package prober
