package logforward

import (
	"bufio"
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/agent/sandbox/tasklog"
	"mezzo/internal/testenv"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestNoForgery checks that neither output nor a label can end a message, or make it so long that a collector splits it.
func TestNoForgery(t *testing.T) {
	var got strings.Builder
	evil := `x" team="other"] ` + "\n" + strings.Repeat("y", 999)
	labels := Labels{Team: "own", Principal: evil, Project: evil, Service: evil, Replica: evil, Framework: evil, Task: evil}
	w := newWriter(bufio.NewWriter(&got), evil, labels, place{}, time.Now())
	w.add(tasklog.Piece{Stream: "stdout", Skipped: true, Data: []byte(strings.Repeat("\x00\r\xff", 9999) + "\n<14>1 forged\n")})
	must(t, w.out.Flush())
	for line := range strings.Lines(got.String()) {
		hasControl := strings.ContainsAny(line, "\x00\r")
		if len(line) > 8000 || hasControl || strings.Count(line, `team="`) != 1 || !strings.Contains(line, `[mezzo@32473 team="own" `) {
			t.Fatalf("a message of %d bytes: %.3000q", len(line), line)
		}
	}
	if !strings.Contains(got.String(), `gap="true"`) {
		t.Error("no message shows the gap")
	}
}

// TestRestart checks that output waits for the collector, and that a new Forwarder neither repeats nor loses any.
func TestRestart(t *testing.T) {
	dir := t.TempDir()
	cfg := Config{Socket: filepath.Join(dir, "s"), State: filepath.Join(dir, "state"), Hostname: "h", Log: slog.New(slog.DiscardHandler)}
	write := func(text string) {
		f, err := os.OpenFile(filepath.Join(dir, "stdout"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
		must(t, err)
		defer f.Close()
		_, err = f.WriteString(text)
		must(t, err)
	}
	f := Open(cfg)
	f.Add("c", Source{Sandbox: dir})
	write("one\ntw")
	collector, err := net.Listen("unix", cfg.Socket)
	must(t, err)
	defer collector.Close()
	expect := func(f *Forwarder, want ...string) {
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			f.Run(ctx)
		}()
		conn, err := collector.Accept()
		must(t, err)
		defer conn.Close()
		must(t, conn.SetDeadline(time.Now().Add(testenv.Timeout)))
		lines := bufio.NewScanner(conn)
		for _, text := range want {
			if !lines.Scan() || !strings.HasSuffix(lines.Text(), "] "+text) {
				t.Errorf("got %q, want %q", lines.Text(), text)
			}
		}
		stop()
		<-done
	}
	expect(f, "one")
	write("o\nthree")
	f = Open(cfg)
	f.EndOthers(nil)
	expect(f, "two", "three")
	if left := Open(cfg).list(); len(left) > 0 {
		t.Errorf("it still has %v", left)
	}
}
