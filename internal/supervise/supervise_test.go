package supervise

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/api/errs"
)

func newSupervisor() *Supervisor { return New(slog.New(slog.DiscardHandler)) }

func bug() { panic("planted") }

// TestRestarts checks that each kind of failure restarts its component, ever more slowly, and no other component.
func TestRestarts(t *testing.T) {
	for name, fail := range map[string]func(context.Context) error{
		"a panic of the component": func(context.Context) error { panic("planted") },
		"an error":                 func(context.Context) error { return errs.Corrupt },
		"Go":                       func(ctx context.Context) error { Go(ctx, bug); return nil },
		"Group":                    func(ctx context.Context) error { Limited(1).Go(ctx, bug); return nil },
		"AfterFunc":                func(ctx context.Context) error { AfterFunc(ctx, time.Millisecond, bug); return nil },
		"AfterDone": func(ctx context.Context) error {
			inner, cancel := context.WithCancel(ctx)
			AfterDone(inner, bug)
			cancel()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, runs := newSupervisor(), map[string]*int{"bad": new(0), "good": new(0)}
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
				defer cancel()
				var all Group
				for component, count := range runs {
					all.Go(ctx, func() {
						_ = s.Run(ctx, component, func(ctx context.Context) error {
							*count++
							if component == "bad" {
								if err := fail(ctx); err != nil {
									return err
								}
							}
							<-ctx.Done()
							return ctx.Err()
						})
					})
				}
				all.Wait()
				bad, f := *runs["bad"], s.Failures()
				if bad < 10 || bad > 100 || *runs["good"] != 1 || f[0].Count < bad-1 || f[1].Count != 0 {
					t.Errorf("the bad component has run %d times, and the good one %d times; failures: %v", bad, *runs["good"], f)
				}
			})
		})
	}
}

// TestRestartWaitsForCommit checks that the next run sees a transaction that was under way at the panic.
func TestRestartWaitsForCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stored, runs, began := "", 0, make(chan struct{})
		_ = newSupervisor().Run(t.Context(), "c", func(ctx context.Context) error {
			if runs++; runs > 1 {
				if stored != "x" {
					t.Error("the next run lacks the transaction")
				}
				return nil
			}
			Go(ctx, func() {
				_, _, _ = Commit(ctx, func(writing context.Context, txn string) (int, bool, error) {
					close(began)
					<-ctx.Done()
					if writing.Err() == nil {
						stored = txn
					}
					return 0, true, nil
				}, "x")
			})
			<-began
			panic("planted")
		})
	})
}

// TestPanicOfRequest checks that the panics of a handler and of its goroutines are counted, and that an aborted answer is not.
func TestPanicOfRequest(t *testing.T) {
	s := newSupervisor()
	server := httptest.NewServer(s.Handler("c", http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/abort" {
			panic(http.ErrAbortHandler)
		}
		var g Group
		g.Go(r.Context(), bug)
		g.Wait()
		panic(g.Err())
	})))
	defer server.Close()
	_, aborted := http.Get(server.URL + "/abort")
	_, failed := http.Get(server.URL)
	if f := s.Failures()[0]; aborted == nil || failed == nil || f.Count != 2 {
		t.Errorf("the client got %v, and the failures are %v", errors.Join(aborted, failed), f)
	}
}
