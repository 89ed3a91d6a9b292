package containerizer

import (
	"errors"
	"os"
	"testing"

	"mezzo/api/errs"
)

// TestOpenPipe checks that openPipe opens a process's file descriptor if it is a pipe, but not if it
// is a device. Otherwise a task could make the agent open a harmful device as root.
func TestOpenPipe(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	device, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer device.Close()
	for f, want := range map[*os.File]error{r: nil, device: errs.Invalid} {
		pipe, err := openPipe(os.Getpid(), int(f.Fd()))
		if err == nil {
			err = pipe.Close()
		}
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", f.Name(), err, want)
		}
	}
}
