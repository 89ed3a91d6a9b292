// Package tasks tests custom executors, task groups, nested containers, drains and the history of tasks with real daemons.
package tasks
