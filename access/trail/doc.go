// Package trail is one machine's part of the audit trail. It describes the calls of Mesos's API (mesos.go), and passes the entries
// that the guard has written to the leader (outbox.go), where package gateway/audit stores them.
//
// See docs/design/security.md#the-audit-trail.
package trail
