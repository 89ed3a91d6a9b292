package state

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"mezzo/api/errs"
)

// MaxName is the maximum length of a name in bytes.
const MaxName = 512

// Variable is a named value as of one version. It is immutable.
type Variable struct {
	name    string
	version uint64
	value   []byte
}

// New returns a variable that does not exist in the log yet.
func New(name string) Variable { return Variable{name: name} }

// Restore rebuilds a variable from its name, version and value, for programs that store or send
// variables themselves.
func Restore(name string, version uint64, value []byte) Variable {
	return Variable{name, version, value}
}

// Name returns the name.
func (v Variable) Name() string { return v.name }

// Version returns the position in the log at which the value was stored, so later versions are
// greater. It is 0 if the variable does not exist.
func (v Variable) Version() uint64 { return v.version }

// Value returns the value. It must not be modified.
func (v Variable) Value() []byte { return v.value }

// Mutate returns a copy of v with a new value. The copy keeps v's version, so that Store can detect
// a concurrent change. The caller must not modify value afterwards.
func (v Variable) Mutate(value []byte) Variable {
	v.value = value
	return v
}

// checkName returns an error if the name can't be used for a variable.
func checkName(name string) error {
	bad := func(r rune) bool { return unicode.IsControl(r) }
	if name == "" || len(name) > MaxName || !utf8.ValidString(name) || strings.ContainsFunc(name, bad) {
		return fmt.Errorf("name %.*q of %d bytes must be 1 to %d bytes of UTF-8 without control characters: %w",
			2*MaxName, name, len(name), MaxName, errs.Invalid)
	}
	return nil
}
