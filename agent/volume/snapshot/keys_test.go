package snapshot

import (
	"testing"
	"unsafe"
)

// Each opening of a repository derives a key from its password, which would take most of the time of this package's tests. kopia
// offers a cheap derivation only with a build tag, and a tag would compile kopia and all its importers a second time. So the tests
// lower the number of iterations in kopia's own table.

// keyDerivers is kopia's table of algorithms. Its values are interfaces: a type, and a pointer to the algorithm's parameters.
//
//go:linkname keyDerivers github.com/kopia/kopia/internal/crypto.keyDerivers
var keyDerivers map[string]struct{ _, parameters unsafe.Pointer }

const realIterations = 600_000

// iterations returns the address of the first parameter of the algorithm that kopiarepo uses.
func iterations() *int { return (*int)(keyDerivers["pbkdf2-sha256-600000"].parameters) }

// useCheapKeys makes the derivation of keys cheap for the whole process.
func useCheapKeys() {
	if n := iterations(); n == nil || *n != realIterations {
		panic("kopia's table of key derivations has changed: update keys_test.go")
	}
	*iterations() = 1
}

// useRealKeys undoes useCheapKeys until the test ends. The test must not be parallel.
func useRealKeys(t testing.TB) {
	*iterations() = realIterations
	t.Cleanup(useCheapKeys)
}
