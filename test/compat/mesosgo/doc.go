// Package mesosgo compares mezzo's messages with those of another implementation: the
// v1 types of the library mesos-go, from Debian's package
// golang-github-mesos-mesos-go-dev. It has only tests.
//
// The library is not a Go module. So the tests build a small program that uses it
// (testdata/codec) in GOPATH mode, and talk to that program through stdin and stdout. Without the
// Debian package, the tests are skipped, or fail if MEZZO_TEST_REQUIRED is set.
package mesosgo
