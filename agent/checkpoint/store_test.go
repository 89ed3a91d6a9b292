package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"mezzo/api/errs"
)

// mustOpen opens and loads a store, so that it is ready for Commit.
func mustOpen(t testing.TB, path string) *Store {
	t.Helper()
	s, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() }) // the test may have closed it already
	mustLoad(t, s)
	return s
}

// mustLoad returns all records, and fails the test if any is damaged.
func mustLoad(t testing.TB, s *Store) map[string][]byte {
	t.Helper()
	all, problems, err := s.Load()
	if err != nil || len(problems) > 0 {
		t.Fatal(err, problems)
	}
	return all
}

// TestCommits checks that Load returns what was committed, also after the file is reopened. It
// applies the same random changes to a store and to a map.
func TestCommits(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	s := mustOpen(t, path)
	rng := rand.New(rand.NewPCG(1, 2))
	want := map[string][]byte{}
	for range 60 {
		var changes []Change
		for range 1 + rng.IntN(5) {
			c := Change{Key: fmt.Sprint("k", rng.IntN(30))}
			if rng.IntN(3) > 0 { // otherwise Value stays nil, which removes the record
				c.Value = bytes.Repeat([]byte{byte(rng.Uint32())}, rng.IntN(3000))
			}
			changes = append(changes, c)
			delete(want, c.Key)
			if c.Value != nil {
				want[c.Key] = c.Value
			}
		}
		if err := s.Commit(changes); err != nil {
			t.Fatal(err)
		}
		if rng.IntN(5) == 0 {
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			s = mustOpen(t, path)
		}
		if got := mustLoad(t, s); !maps.EqualFunc(got, want, bytes.Equal) {
			t.Fatalf("got %d records, want %d", len(got), len(want))
		}
	}
}

// TestCommitSurvivesKill checks that a commit is in the file even if the store is never closed. After each
// commit it opens a copy of the file, which is what the next process would find after a kill.
func TestCommitSurvivesKill(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "db")
	s := mustOpen(t, path)
	for i := range 20 {
		if err := s.Commit([]Change{{"a", fmt.Append(nil, i)}, {"b", fmt.Append(nil, i)}}); err != nil {
			t.Fatal(err)
		}
		image, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		copied := filepath.Join(dir, fmt.Sprint("copy", i))
		if err := os.WriteFile(copied, image, 0o600); err != nil {
			t.Fatal(err)
		}
		got := mustLoad(t, mustOpen(t, copied))
		if want := fmt.Sprint(i); string(got["a"]) != want || string(got["b"]) != want {
			t.Fatalf("after commit %d: %q", i, got)
		}
	}
}

// TestDamage checks that corruption never causes a panic, a wrong value or the silent loss of a
// record. It loads 400 randomly damaged copies of one file.
func TestDamage(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "db")
	s := mustOpen(t, path)
	for i := range 200 {
		if err := s.Commit([]Change{{fmt.Sprintf("key %03d", i), bytes.Repeat([]byte("value"), i)}}); err != nil {
			t.Fatal(err)
		}
	}
	want := mustLoad(t, s)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	intact, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(3, 4))
	outcomes := map[string]int{}
	for i := range 400 {
		// Use a new path each time, because a file stays locked if bbolt panics while opening it.
		path := filepath.Join(dir, fmt.Sprint("damaged", i))
		damaged := slices.Clone(intact)
		switch rng.IntN(3) {
		case 0: // change a few bytes
			for range 1 + rng.IntN(4) {
				damaged[rng.IntN(len(damaged))] ^= byte(1 + rng.IntN(255))
			}
		case 1: // overwrite a range
			from := rng.IntN(len(damaged))
			for i := range damaged[from:min(len(damaged), from+rng.IntN(9000))] {
				damaged[from+i] = byte(rng.Uint32())
			}
		case 2: // truncate
			damaged = damaged[:rng.IntN(len(damaged))]
		}
		if err := os.WriteFile(path, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		outcomes[loadDamaged(t, path, want)]++
	}
	t.Log(outcomes)
	if outcomes["problems"] == 0 || outcomes["error"] == 0 {
		t.Errorf("want both damaged records and unreadable files among the outcomes: %v", outcomes)
	}
}

// loadDamaged loads a damaged file and classifies the outcome as "error", "problems" or "fine". It
// fails the test if a record is wrong, or is missing without a reported problem.
func loadDamaged(t *testing.T, path string, want map[string][]byte) string {
	s, err := Open(path)
	if err != nil {
		return "error"
	}
	defer s.Close()
	got, problems, err := s.Load()
	if err != nil {
		return "error"
	}
	for k, v := range got {
		if !bytes.Equal(want[k], v) {
			t.Fatalf("record %q has a value that was never committed", k)
		}
	}
	if len(problems) > 0 {
		return "problems"
	}
	if len(got) != len(want) {
		t.Fatalf("%d of %d records are missing, but Load reported no problem", len(want)-len(got), len(want))
	}
	return "fine"
}

// TestOpenRefuses checks that Open fails if the file is not a database or its directory is missing.
func TestOpenRefuses(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "db")
	if err := os.WriteFile(path, []byte("not a database"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path); !errors.Is(err, errs.Corrupt) {
		t.Errorf("Open of a text file: got %v, want errs.Corrupt", err)
	}
	if _, err := Open(filepath.Join(dir, "none", "db")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Open in a missing directory: got %v, want os.ErrNotExist", err)
	}
}

func BenchmarkCommit(b *testing.B) {
	s := mustOpen(b, filepath.Join(b.TempDir(), "db"))
	value := bytes.Repeat([]byte("x"), 600)
	for i := 0; b.Loop(); i++ {
		if err := s.Commit([]Change{{fmt.Sprint("life/", i%500), value}}); err != nil {
			b.Fatal(err)
		}
	}
}
