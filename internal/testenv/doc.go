// Package testenv provides shared test helpers: polling for a condition, a concurrency-safe
// output buffer, a proxy that falls silent, and skipping tests whose prerequisites this machine lacks.
//
// These switches decide what runs:
//
//	go test -short            only tests that need no root, daemon or VM (`make check`)
//	MEZZO_TEST_QUICK=1        the short tests, and the tests that begin with Story (`make test`, for some packages)
//	none                      all tests, except those that begin with Long (`make test-all`)
//	MEZZO_TEST_LONG=1         all tests (`make test-long`)
//	MEZZO_TEST_REQUIRED=1     a test that this machine can't run fails, instead of being skipped
package testenv
