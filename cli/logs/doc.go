// Package logs has `mezzo logs`, which reads the output of tasks from their agents.
package logs
