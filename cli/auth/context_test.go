package auth

import (
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/api/mezzo/web"
	"mezzo/client/login"
)

// TestContextRemovalEndsToken checks that `mezzo context rm` logs out, and that it removes the context of a cluster that is gone.
func TestContextRemovalEndsToken(t *testing.T) {
	for _, c := range []struct {
		name, wantErr            string
		args                     []string
		gone, ended, stillStored bool
	}{
		{name: "a leader answers", args: []string{"staging"}, ended: true},
		{name: "the cluster is gone", args: []string{"staging"}, gone: true, wantErr: "a copy would work until"},
		{name: "another name is wrong", args: []string{"staging", "typo"}, stillStored: true, wantErr: "typo"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var ended atomic.Bool
			server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.Header.Get("Authorization") != "Bearer t":
					w.WriteHeader(http.StatusNotFound)
				case ended.Load():
					w.WriteHeader(http.StatusUnauthorized)
				case r.Method == http.MethodDelete && r.URL.Path == web.SessionPath:
					ended.Store(true)
				default:
					_, _ = io.WriteString(w, "{}")
				}
			}))
			t.Cleanup(server.Close)
			d, _ := withContext(t, login.Login{}, "", io.Discard)
			err := d.Logins.Store.Update(func(all *login.Contexts) error {
				all.Put(login.Login{
					Name: "staging", Masters: []string{server.Listener.Addr().String()}, Principal: "ann", Token: "t", Expires: time.Now().Add(time.Hour),
					Authority: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})),
				})
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			if c.gone {
				server.Close()
				d.LeaderTimeout = time.Millisecond
			}
			cmd := ContextCommand(d)
			cmd.SetArgs(append([]string{"rm"}, c.args...))
			cmd.SetOut(io.Discard)
			cmd.SetErr(io.Discard)
			err = cmd.ExecuteContext(t.Context())
			if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("got the error %v, want %q", err, c.wantErr)
			}
			if ended.Load() != c.ended {
				t.Errorf("the token is ended: %v, want %v", ended.Load(), c.ended)
			}
			if all, err := d.Logins.Store.Load(); err != nil || (all.Find("staging") != nil) != c.stillStored {
				t.Errorf("stored %+v, %v; want the context: %v", all, err, c.stillStored)
			}
		})
	}
}
