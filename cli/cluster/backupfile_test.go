package cluster

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/repository"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client/login"
)

// TestBackupIsEncryptedWithAnExportedKey also opens the newest backup of a directory, with a file that has several keys.
func TestBackupIsEncryptedWithAnExportedKey(t *testing.T) {
	key, dir := strings.Repeat("5a", repository.KeyBytes), t.TempDir()
	var kept atomic.Value
	kept.Store(time.Time{})
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+repository.KeyPath, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(repository.Keys{Keys: []string{key}})
	})
	mux.HandleFunc("GET "+repository.Path, func(w http.ResponseWriter, _ *http.Request) {
		keys := []repository.KeyStatus{{Fingerprint: repository.Fingerprint(key), Kept: kept.Load().(time.Time)}}
		_ = json.NewEncoder(w).Encode(repository.Status{Keys: keys})
	})
	mux.HandleFunc("POST "+backup.Path, func(w http.ResponseWriter, _ *http.Request) {
		_ = backup.NewWriter(w, time.Now()).Close(backup.Manifest{Taken: time.Now()})
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	var said strings.Builder
	run := func(args ...string) error {
		cmd := BackupCommand(cmdutil.Deps{
			Stdout: &said, Stderr: &said, Env: func(string) string { return "" }, Now: time.Now,
			Logins: &login.Transport{Store: login.Store{Path: filepath.Join(t.TempDir(), "logins.json")}},
		}, nil)
		cmd.SetOut(&said)
		cmd.SetErr(&said)
		cmd.SetArgs(args)
		return cmd.ExecuteContext(t.Context())
	}
	create := func(name string, flags ...string) (content []byte, err error) {
		file := filepath.Join(dir, name)
		err = run(append([]string{"create", file, "--master=" + server.Listener.Addr().String()}, flags...)...)
		content, _ = os.ReadFile(file)
		return content, err
	}
	isEncrypted := func(content []byte) bool { return bytes.HasPrefix(content, []byte("age-encryption.org/")) }

	if content, err := create("refused"); err == nil || !strings.Contains(err.Error(), "mezzo admin repository key") || content != nil {
		t.Errorf("before the export: got %d bytes, %v", len(content), err)
	}
	if content, err := create("20010101T000000Z-aaaa.backup.f", "--unencrypted"); err != nil || isEncrypted(content) {
		t.Errorf("with --unencrypted: got %.30q, %v", content, err)
	}
	kept.Store(time.Now())
	if content, err := create("20020101T000000Z-aaaa.backup.f"); err != nil || !isEncrypted(content) {
		t.Errorf("after the export: got %.30q, %v", content, err)
	}
	keys := filepath.Join(dir, "keys")
	if err := os.WriteFile(keys, []byte(strings.Repeat("6b", repository.KeyBytes)+"\n"+key+" \n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := run("verify", dir, "--passphrase-file="+keys); err != nil || !strings.Contains(said.String(), "20020101") {
		t.Errorf("verify: %v, after:\n%s", err, &said)
	}
}
