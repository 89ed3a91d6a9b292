package follow

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/internal/testenv"
)

func create(t *testing.T) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "stdout"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func expect(t *testing.T, f *Follower, want Wakeup, files ...*os.File) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	if got, err := f.Wait(ctx, files); got != want || err != nil {
		t.Fatalf("got the wakeup %d, %v; want %d", got, err, want)
	}
}

// sleeper returns a follower that watches file. It has no timer, so only an event can wake it.
func sleeper(t *testing.T, h *Hub, file *os.File) *Follower {
	t.Helper()
	f := h.Follow("c")
	f.tick.Stop()
	expect(t, f, Written, file)
	expect(t, f, MayHaveEnded, file)
	if len(f.watches) != 1 {
		t.Fatal("the follower polls")
	}
	return f
}

func TestEventsWakeFollowers(t *testing.T) {
	var h Hub
	file, quiet := create(t), create(t)
	first, second, other := sleeper(t, &h, file), sleeper(t, &h, file), sleeper(t, &h, quiet)
	write := func() {
		if _, err := file.WriteString("x"); err != nil {
			t.Fatal(err)
		}
	}
	write()
	expect(t, first, Written, file)
	expect(t, second, Written, file)
	first.Close() // it shares its watch with the second
	write()
	expect(t, second, Written, file)
	if err := os.Rename(file.Name(), file.Name()+".1"); err != nil {
		t.Fatal(err)
	}
	expect(t, second, Written, file)
	if len(other.written) > 0 {
		t.Error("the follower of another file was woken")
	}
	h.Ended("c")
	expect(t, second, MayHaveEnded, file)
	second.Close()
	in := h.inotify
	other.Close()
	h.mu.Lock() // the instance may still receive events
	defer h.mu.Unlock()
	if h.inotify != nil || len(h.byContainer)+len(in.byWatch) > 0 {
		t.Errorf("left are the instance %v, the followers %v and the watches %v", h.inotify, h.byContainer, in.byWatch)
	}
	testenv.Until(t, "the instance is closed", func() bool { return in.file.SetDeadline(time.Time{}) != nil })
}

func TestMissingFileIsPolled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := new(Hub).Follow("c")
		defer f.Close()
		expect(t, f, Written, nil)
		expect(t, f, MayHaveEnded, nil)
		expect(t, f, Written, nil)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := f.Wait(ctx, []*os.File{nil}); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v after the end of the context", err)
		}
	})
}
