// Package httpapi serves a master's HTTP API: the v1 APIs for frameworks and operators, and the legacy
// endpoints that predate them (such as /state). Begin with routes.go. Logins and sessions are in a [Gateway].
//
// Handlers decode and authorize a request, and reach the cluster's state only through [Loop]. They
// encode responses and events on their own goroutines.
//
// Each event of a stream is sent with one Write and one Flush, so it is one HTTP chunk. A buffer
// below net/http may still combine several chunks into one system call.
package httpapi
