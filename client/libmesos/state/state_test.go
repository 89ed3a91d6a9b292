package state

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"
)

// stores returns, by name, an open function for each backend that needs no external server.
func stores(t *testing.T) map[string]func(dir string) Store {
	return map[string]func(string) Store{
		"LevelDB": func(dir string) Store {
			s, err := OpenLevelDB(dir)
			if err != nil {
				t.Fatal(err)
			}
			return s
		},
		"Log": func(dir string) Store {
			r, err := OpenReplica(ReplicaConfig{Dir: dir, Quorum: 1, IP: "127.0.0.1", Log: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			return NewLog(r)
		},
	}
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// must returns a function that unwraps a (value, error) result and fails the test on an error.
func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// TestStores checks that only the latest version of a variable can be replaced or expunged, and that
// versions survive a restart. A stale version is not an error: Store returns nil and Expunge false.
func TestStores(t *testing.T) {
	for name, open := range stores(t) {
		t.Run(name, func(t *testing.T) {
			mustVar := must[*Variable](t)
			mustBool := must[bool](t)
			mustNames := must[[]string](t)
			ctx, dir := testContext(t), t.TempDir()
			s := open(dir)
			first := mustVar(s.Fetch(ctx, "jobs"))
			if len(first.Value) > 0 {
				t.Errorf("a new variable has the value %q", first.Value)
			}
			// Mutate returns a copy with a new value and the same version.
			one := mustVar(s.Store(ctx, first.Mutate([]byte("one"))))
			if one == nil || string(one.Value) != "one" {
				t.Fatalf(`Store = %v, want the value "one"`, one)
			}
			if late := mustVar(s.Store(ctx, first.Mutate([]byte("late")))); late != nil {
				t.Error("Store accepted a stale version")
			}
			// Restart. The version from before the restart must still be accepted.
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			s = open(dir)
			defer s.Close()
			refetched := mustVar(s.Fetch(ctx, "jobs"))
			if string(refetched.Value) != "one" {
				t.Errorf("after a restart the value is %q", refetched.Value)
			}
			two := mustVar(s.Store(ctx, one.Mutate([]byte("two"))))
			if two == nil {
				t.Fatal("Store rejected the latest version")
			}
			if got := mustNames(s.Names(ctx)); !slices.Equal(got, []string{"jobs"}) {
				t.Errorf("Names = %q, want only jobs", got)
			}
			// Storing "two" has made refetched stale.
			if mustBool(s.Expunge(ctx, refetched)) {
				t.Error("Expunge accepted a stale version")
			}
			if !mustBool(s.Expunge(ctx, two)) {
				t.Error("Expunge rejected the latest version")
			}
			if mustBool(s.Expunge(ctx, two)) {
				t.Error("Expunge succeeded twice for the same version")
			}
			if stale := mustVar(s.Store(ctx, two.Mutate([]byte("three")))); stale != nil {
				t.Error("an expunged variable came back")
			}
			if got := mustNames(s.Names(ctx)); len(got) > 0 {
				t.Errorf("Names = %q, want none", got)
			}
		})
	}
}

// TestConcurrentIncrements checks that no write is lost or applied twice. Several goroutines
// increment one counter and retry on conflicts.
func TestConcurrentIncrements(t *testing.T) {
	const writers, times = 4, 20
	for name, open := range stores(t) {
		t.Run(name, func(t *testing.T) {
			ctx, s := testContext(t), open(t.TempDir())
			defer s.Close()
			var group sync.WaitGroup
			for range writers {
				group.Go(func() {
					for done := 0; done < times; {
						v, err := s.Fetch(ctx, "count")
						if err != nil {
							t.Error(err)
							return
						}
						var n int
						_, _ = fmt.Sscan(string(v.Value), &n) // an empty value counts as 0
						stored, err := s.Store(ctx, v.Mutate(fmt.Append(nil, n+1)))
						if err != nil {
							t.Error(err)
							return
						}
						if stored != nil { // nil means that another writer was faster
							done++
						}
					}
				})
			}
			group.Wait()
			if v, err := s.Fetch(ctx, "count"); err != nil || string(v.Value) != fmt.Sprint(writers*times) {
				t.Errorf("counter = %s, %v; want %d", v.Value, err, writers*times)
			}
		})
	}
}

// TestEntry checks that an entry, the stored form of a variable, survives a round trip, and that
// malformed data is rejected instead of being read as an empty variable.
func TestEntry(t *testing.T) {
	e := newEntry(&Variable{Name: "n", Value: []byte("v")})
	if got, err := unmarshal(e.marshal()); err != nil || got.name != "n" || string(got.value) != "v" ||
		string(got.uuid) != string(e.uuid) {
		t.Errorf("round trip = %+v, %v; want %+v", got, err, e)
	}
	// In protobuf terms: no fields, a tag without a value, a truncated name, a name without a UUID.
	for _, b := range []string{"", "x", "\x0a\x05ab", "\x0a\x01n"} {
		if _, err := unmarshal([]byte(b)); err == nil {
			t.Errorf("unmarshal(%q) succeeded, want an error", b)
		}
	}
}
