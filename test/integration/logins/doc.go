// Package logins tests the built program's logins and rules: that each rule holds on every server, that
// an ended login loses its tokens and streams, and that both survive the loss of machines.
package logins
