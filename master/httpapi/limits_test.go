package httpapi

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/ledger"
)

// TestReadsOfOneAccount checks that an account computes only two answers at a time, however many it asks for, and that
// another account does not wait for them.
func TestReadsOfOneAccount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quiet := slog.New(slog.DiscardHandler)
		g, err := guard.New(guard.Config{}, guard.Deps{Log: quiet, Audit: quiet})
		if err != nil {
			t.Fatal(err)
		}
		var computing atomic.Int64
		finish := make(chan struct{})
		defer close(finish)
		read := newLimiter(g, ledger.New(nil), nil).inTurn(func(http.ResponseWriter, *http.Request) {
			computing.Add(1)
			<-finish
		})
		ask := func(login string) {
			ctx := guard.ActingAs(t.Context(), access.Caller{Principal: login, Level: access.Framework})
			go g.Serve(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/state", nil), access.Path{}, read)
		}
		for range 100 {
			ask("greedy")
		}
		ask("modest")
		synctest.Wait()
		if n := computing.Load(); n != 3 {
			t.Errorf("%d answers are being computed, want two of one account and one of the other", n)
		}
	})
}

// TestStrangers checks that the unfinished requests of one address leave public paths open to another.
func TestStrangers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		finish := make(chan struct{})
		defer close(finish)
		join := newLimiter(nil, ledger.New(nil), nil).charge(access.Public, 0, func(_ http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				<-finish
			}
		})
		send := func(method, from string) int {
			w, r := httptest.NewRecorder(), &http.Request{Method: method, RemoteAddr: from}
			join(w, r)
			return w.Code
		}
		for range 4096 {
			go send(http.MethodPost, "192.0.2.1:1")
		}
		synctest.Wait()
		if own, other := send(http.MethodGet, "192.0.2.1:2"), send(http.MethodGet, "192.0.2.2:1"); own != 429 || other != 200 {
			t.Errorf("the addresses get %d and %d, want 429 and 200", own, other)
		}
	})
}
