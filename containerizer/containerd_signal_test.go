package containerizer

import (
	"errors"
	"os"
	"testing"

	"mezzo/api/errs"
)

// TestSignalSparesStrangers checks that a process outside the container gets no signal, although it has the container's PID.
func TestSignalSparesStrangers(t *testing.T) {
	if err := signalFirst(record{id: "c1", pid: uint32(os.Getpid())}, 0); !errors.Is(err, errs.NotFound) {
		t.Errorf("got %v, want %v", err, errs.NotFound)
	}
}
