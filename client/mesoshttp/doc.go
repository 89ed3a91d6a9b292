// Package mesoshttp implements the client side of Mesos's v1 HTTP API. It posts calls, and reads the
// event stream that SUBSCRIBE returns. The scheduler and executor libraries are built on it.
//
// It is a shell (see docs/architecture.md): it does I/O and uses the clock.
package mesoshttp
