// Package testenv provides shared test helpers: polling for a condition, a concurrency-safe
// output buffer, a proxy that falls silent, and skipping tests whose prerequisites this machine lacks.
//
// Two switches decide what runs:
//
//	go test -short            only tests that need no root, daemon or VM (`make check`)
//	MEZZO_TEST_REQUIRED=1     a test that would be skipped fails instead (`make test`)
package testenv
