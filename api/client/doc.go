// Package client implements the client side of Mesos's v1 HTTP API. It posts calls, reads the event
// stream that SUBSCRIBE returns, and provides the backoff for resubscribing. The scheduler and
// executor libraries are built on it.
//
// It is a shell (see docs/glossary.md): it does I/O and uses the clock.
package client
