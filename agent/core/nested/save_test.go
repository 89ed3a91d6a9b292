package nested

import (
	"testing"

	"google.golang.org/protobuf/proto"
)

// TestRecordWithInvalidUTF8 checks that a record can be encoded even if its message quotes arbitrary
// bytes of a command. The agent panics if it can't encode a record.
func TestRecordWithInvalidUTF8(t *testing.T) {
	n := &Container{end: End{Message: "\xff: not found"}}
	if _, err := proto.Marshal(n.Record()); err != nil {
		t.Error(err)
	}
}
