package master_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/internal/loglevel"
	"mezzo/master"
)

// TestAuditOfLoggingLevel checks that the audit log records both ways to change the logging level, but
// neither reads nor invalid requests.
func TestAuditOfLoggingLevel(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "audit"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	m := startMaster(t, nil, func(d *master.Deps) {
		d.Audit = slog.New(slog.NewJSONHandler(file, nil))
		d.LogLevel = loglevel.New(slog.LevelInfo)
	})
	// Each row is: method, path, body, expected status, expected part of the response. Only the
	// first and third rows change the level.
	checkRequests(t, m, []requestCase{
		{"POST", "/api/v1", jsonCall("SET_LOGGING_LEVEL", `{"level":1,"duration":{"nanoseconds":1000}}`), 200, ""},
		{"POST", "/api/v1", `{"type":"SET_LOGGING_LEVEL"}`, 400, "missing"},
		{"POST", "/logging/toggle?level=0&duration=1secs", "", 200, ""},
		{"POST", "/logging/toggle?level=9&duration=1secs", "", 400, "at most 3"},
		{"GET", "/logging/toggle", "", 200, "0"},
	})
	if text, err := os.ReadFile(file.Name()); err != nil || strings.Count(string(text), `"kind":"log-level"`) != 2 {
		t.Errorf("the audit log is %q, %v, want two changes", text, err)
	}
}
