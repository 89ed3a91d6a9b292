// Package required checks that a message has all of its required proto2 fields. The error gives the
// path of the missing field, so that the sender can correct the message.
package required
