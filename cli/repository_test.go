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

	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/repository"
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
		r := executeWith(t, cli.Deps{Stdout: out}, strings.Fields("admin repository key "+c.flags+" --master="+server.Listener.Addr().String())...)
		if err := out.Close(); err != nil || confirmed.Load() != c.kept || c.path == file && r.err != nil {
			t.Errorf("%+v: confirmed: %t; %v, %v, %s", c, confirmed.Load(), err, r.err, r.stderr)
		}
	}
}

// TestRevocationNamesTheCredentials checks that an admin learns what a revocation can't end, and the commands that end it.
func TestRevocationNamesTheCredentials(t *testing.T) {
	const keys, earlier = `"keys":[{"fingerprint":"5a"}]`, `"earlier":[{"url":"s3://old","endpoint":"https://a"}]`
	const setOld = "  mezzo admin repository set s3://old --endpoint=https://a --access-key=NEW\n"
	for _, c := range []struct{ kind, status, flags, want string }{
		{"agent", `{"bucket":{"url":"s3://new","region":"r"},` + earlier + `}`, "",
			setOld + "  mezzo admin repository set s3://new --region=r --access-key=NEW\n"},
		{"agent", `{` + earlier + `}`, "--output=json", setOld + "  mezzo admin repository unset\n"},
		{"agent", `{` + keys + `}`, "", "is revoked\nIt can't reach the snapshots on other agents"},
		{"master", `{` + keys + `}`, "", "mezzo admin repository key --import"},
		{"agent", `broken`, "", "Can't tell where snapshots go"},
	} {
		cluster, mux := newCluster(t), http.NewServeMux()
		cluster.set(master.Call_REVOKE_MACHINE, `{"type":"REVOKE_MACHINE","revoke_machine":{"machine":{"id":"u7","kind":"`+c.kind+`"}}}`)
		mux.Handle("/", cluster.server.Config.Handler)
		mux.HandleFunc("GET "+repository.Path, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, c.status) })
		server := httptest.NewServer(mux)
		r := executeWith(t, cli.Deps{}, strings.Fields("admin authority revoke u7 "+c.flags+" --master="+server.Listener.Addr().String())...)
		t.Cleanup(server.Close)
		if r.err != nil || !strings.Contains(r.stdout+r.stderr, c.want) || c.flags != "" && !json.Valid([]byte(r.stdout)) {
			t.Errorf("%s: got %+v, want %q", c.status, r, c.want)
		}
	}
}
