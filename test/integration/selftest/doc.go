// Package selftest tests `mezzo selftest` against a secured cluster whose agents enforce no limits. TestSelftest in test/e2e
// runs the whole measurement.
package selftest
