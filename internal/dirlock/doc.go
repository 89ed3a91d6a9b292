// Package dirlock provides an advisory lock that prevents two processes from using the same
// directory.
package dirlock
