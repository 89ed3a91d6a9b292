// Package machine has `mezzo agents`, `drain` and `maintenance`.
package machine
