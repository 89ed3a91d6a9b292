package containerizer

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// TestOverlappingTrials lets a slow trial end while the next one is under way, which must keep its sandbox.
func TestOverlappingTrials(t *testing.T) {
	c, e := newFake(t)
	sandbox, waiting := filepath.Join(t.TempDir(), "trial"), make(chan chan struct{})
	e.fail = func(call string) error {
		if call == "image" {
			resume := make(chan struct{})
			waiting <- resume
			<-resume
		}
		return nil
	}
	results := make(chan error)
	begin := func() (resume chan struct{}) {
		go func() { results <- c.Try(t.Context(), sandbox, "") }()
		select {
		case resume = <-waiting:
		case err := <-results:
			t.Fatalf("a trial has ended without its image: %v", err)
		}
		return resume
	}
	for i, resume := range []chan struct{}{begin(), begin()} {
		close(resume)
		if err := <-results; err != nil {
			t.Errorf("trial %d: %v", i, err)
		}
	}
	if _, err := os.Stat(sandbox); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the sandbox is left: %v", err)
	}
}
