package state

import (
	"context"
	"errors"

	"github.com/google/uuid"
	"google.golang.org/protobuf/encoding/protowire"
)

// Variable is a named value as it was fetched or stored. It never changes.
type Variable struct {
	Name    string
	Value   []byte
	version any // a string: the UUID that the last write generated; "" if the variable did not exist
}

// Mutate returns a copy of v with another value. Store accepts the copy only if the variable has
// not been stored or expunged since v was read.
func (v *Variable) Mutate(value []byte) *Variable {
	return &Variable{Name: v.Name, Value: value, version: v.version}
}

// Store holds variables. All methods may be called by any goroutine.
type Store interface {
	// Fetch returns the newest version of a variable. A missing variable has an empty value.
	Fetch(ctx context.Context, name string) (*Variable, error)
	// Store stores a variable and returns its new version, or nil if another process
	// stored or expunged it since it was fetched.
	Store(ctx context.Context, v *Variable) (*Variable, error)
	// Expunge removes a variable and returns true, or false if another process stored or
	// expunged it since it was fetched.
	Expunge(ctx context.Context, v *Variable) (bool, error)
	// Names returns the names of all variables.
	Names(ctx context.Context) ([]string, error)
	Close() error
}

// entry is a variable in Mesos's storage format, a protobuf message with the fields name = 1, uuid =
// 2 and value = 3. The UUID is the version: each write generates a new one.
type entry struct {
	name        string
	uuid, value []byte
}

func newEntry(v *Variable) entry {
	id := uuid.New()
	return entry{name: v.Name, uuid: id[:], value: v.Value}
}

func (e entry) variable() *Variable {
	return &Variable{Name: e.name, Value: e.value, version: string(e.uuid)}
}

// hasVersionOf reports whether e is still the version that v was fetched from.
func (e entry) hasVersionOf(v *Variable) bool { return v.version == string(e.uuid) }

func (e entry) marshal() []byte {
	b := protowire.AppendTag(nil, 1, protowire.BytesType)
	b = protowire.AppendString(b, e.name)
	b = protowire.AppendTag(b, 2, protowire.BytesType)
	b = protowire.AppendBytes(b, e.uuid)
	b = protowire.AppendTag(b, 3, protowire.BytesType)
	return protowire.AppendBytes(b, e.value)
}

var errBadEntry = errors.New("the stored value is not a variable in Mesos's format")

// unmarshal decodes an entry. It skips unknown fields and requires a UUID.
func unmarshal(b []byte) (e entry, err error) {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 { // protowire reports errors as negative lengths
			return entry{}, errBadEntry
		}
		b = b[n:]
		if kind != protowire.BytesType {
			n = protowire.ConsumeFieldValue(number, kind, b)
			if n < 0 {
				return entry{}, errBadEntry
			}
			b = b[n:]
			continue
		}
		field, n := protowire.ConsumeBytes(b)
		if n < 0 {
			return entry{}, errBadEntry
		}
		b = b[n:]
		switch number {
		case 1:
			e.name = string(field)
		case 2:
			e.uuid = field
		case 3:
			e.value = field
		default: // a field that a later release added
		}
	}
	if len(e.uuid) == 0 {
		return entry{}, errBadEntry
	}
	return e, nil
}
