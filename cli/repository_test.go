package cli_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"mezzo/api/repository"
	"mezzo/cli"
)

// TestKeyIsKeptOnlyAfterItWasWritten checks when the command tells the masters that they may stop warning.
func TestKeyIsKeptOnlyAfterItWasWritten(t *testing.T) {
	key := strings.Repeat("5a", repository.KeyBytes)
	var confirmed atomic.Bool
	mux := http.NewServeMux()
	mux.Handle("/", newCluster(t).server.Config.Handler)
	mux.HandleFunc("POST "+repository.KeyPath, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(repository.Keys{Keys: []string{key}})
	})
	mux.HandleFunc("POST "+repository.Path, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		confirmed.Store(strings.Contains(string(body), `"kept":"`+repository.Fingerprint(key)))
		_, _ = io.WriteString(w, "{}")
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	file := filepath.Join(t.TempDir(), "key")
	for _, c := range []struct {
		path, flags string
		kept        bool
	}{{file, "", true}, {file, "--output=json", true}, {file, "--team=shop", false}, {"/dev/full", "", false}, {os.DevNull, "", false}} {
		out, err := os.Create(c.path)
		if err != nil {
			t.Fatal(err)
		}
		confirmed.Store(false)
		r := executeWith(t, cli.Deps{Stdout: out}, strings.Fields("repository key "+c.flags+" --master="+server.Listener.Addr().String())...)
		if err := out.Close(); err != nil || confirmed.Load() != c.kept || c.path == file && r.err != nil {
			t.Errorf("%+v: confirmed: %t; %v, %v, %s", c, confirmed.Load(), err, r.err, r.stderr)
		}
	}
}
