// Package commands tests mezzo's command line end to end, by running the built binary against a
// `mezzo local` cluster on this machine. The helpers that run commands are in commands_test.go.
package commands
