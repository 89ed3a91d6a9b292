// Package scripts tests on a secured cluster in namespaces what scripts rely on: a typo fails, a command can be repeated, and each
// error has a stable reason.
package scripts
