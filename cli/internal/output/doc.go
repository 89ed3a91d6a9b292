// Package output formats tables, states, amounts and lines of output. It makes no requests.
//
// Text from a cluster may contain control characters. OneLine and Printable make it safe for a terminal.
package output
