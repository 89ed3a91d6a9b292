// Package required finds the required proto2 field that a message lacks and names it by its
// path, so that the sender can correct the message.
package required
