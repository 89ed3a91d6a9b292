package fetch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/liveness/transfer"
	"mezzo/internal/tenantfs"
)

const (
	maxClientOutput = 500             // bytes of the client's output to include in an error
	maxKeptOutput   = 64 << 10        // bytes of the client's output to buffer; secrets are removed before it is cut further
	clientGrace     = 2 * time.Second // how long to wait for the client's pipes to close after it exits or is killed
	clientFileName  = "content"       // name of the file that the client creates in its temporary directory
)

// openHadoop runs `hadoop fs -copyToLocal` to download the URI into a temporary directory, and opens the
// result. The agent creates and removes that directory.
func (w *worker) openHadoop(ctx context.Context, guard *transfer.Guard) (stream, error) {
	if parsed, err := url.Parse(w.uri.value); err == nil {
		if err := w.checkRemote(ctx, parsed); err != nil {
			return stream{}, err
		}
	}
	dir := w.Jail.Visible
	if err := w.runClient(ctx, guard, dir); err != nil {
		return stream{}, err
	}
	// Don't follow symlinks out of dir, and accept only a regular file.
	root, err := os.OpenRoot(dir)
	if err != nil {
		return stream{}, err
	}
	defer root.Close()
	file, err := root.OpenFile(clientFileName, openFlags, 0) // read-only, and does not block on a FIFO
	if err != nil {
		return stream{}, fmt.Errorf("the Hadoop client left no file: %w", errs.Unavailable)
	}
	st, err := statRegular(file)
	if err != nil {
		return stream{}, errors.Join(err, file.Close())
	}
	return stream{file, st.Size()}, nil
}

// runClient runs the Hadoop client until it exits or ctx is done. It polls the size of dir and
// records it for progress messages. Whenever the size changes, it resets the guard, which
// would otherwise cancel the download as stalled.
func (w *worker) runClient(ctx context.Context, guard *transfer.Guard, dir string) error {
	u, m := w.uri, w.meter
	output := &tailBuffer{max: maxKeptOutput}
	cmd := exec.CommandContext(ctx, w.HadoopClient, "fs", "-copyToLocal", u.value, filepath.Join(dir, clientFileName))
	cmd.Dir = dir
	cmd.Stdout = output
	cmd.Stderr = output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	// The client is a script that starts a JVM, so kill the whole process group.
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = clientGrace
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("can't start the Hadoop client: %w", err)
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	// Poll several times per stall timeout, so that progress is noticed before the guard fires.
	t := time.NewTicker(min(w.ProgressInterval, w.StallTimeout/4+1)) // +1 keeps the interval positive
	defer t.Stop()
	for {
		select {
		case err := <-exited:
			if err != nil {
				text := u.scrub(output.String()) // before truncating, because scrub can't recognize half a secret
				text = strings.ToValidUTF8(text[max(0, len(text)-maxClientOutput):], "")
				return fmt.Errorf("the Hadoop client failed: %w, %q: %w", err, text, errs.Unavailable)
			}
			guard.Reset()
			return nil
		case <-t.C:
			if n := dirSize(dir); n != m.copied.Swap(n) {
				guard.Reset()
			}
		}
	}
}

// isClientVariable reports whether the client needs an environment variable of the agent.
func isClientVariable(name string) bool {
	return name == "PATH" || name == "LANG" || name == "TZ" || strings.HasPrefix(name, "HADOOP_") || strings.HasPrefix(name, "JAVA_")
}

// dirSize returns the total size of the files in dir. All files count, because the client downloads
// under a temporary name.
func dirSize(dir string) (n int64) {
	// Errors are ignored: a file that is renamed during the walk is counted by the next poll.
	_ = tenantfs.Walk(context.Background(), dir, func(e *tenantfs.Entry) error {
		if e.IsRegular() {
			n += e.Stat.Size
		}
		return nil
	})
	return n
}

// scrub removes the secret parts of u from a program's output.
func (u uri) scrub(output string) string {
	for _, whole := range []string{u.raw, u.value} { // with and without the checksum suffix
		output = strings.ReplaceAll(output, whole, u.String()) // String returns the redacted URI
	}
	parsed, err := url.Parse(u.value)
	if err != nil {
		return "…" // the secrets can't be identified, so hide all output
	}
	secrets := []string{parsed.RawQuery, parsed.User.String(), parsed.User.Username()}
	if p, ok := parsed.User.Password(); ok {
		secrets = append(secrets, p, url.QueryEscape(p), url.PathEscape(p))
	}
	for _, s := range secrets {
		if s != "" {
			output = strings.ReplaceAll(output, s, "…")
		}
	}
	return output
}

// tailBuffer is a writer that keeps only the last max bytes.
type tailBuffer struct {
	max int
	buf []byte
}

func (t *tailBuffer) Write(p []byte) (int, error) {
	t.buf = append(t.buf, p[max(0, len(p)-t.max):]...)
	t.buf = t.buf[max(0, len(t.buf)-t.max):]
	return len(p), nil
}

// String returns the text. If the buffer is full, it omits the first line, which may begin in the middle of a secret.
func (t *tailBuffer) String() string {
	text := t.buf
	if len(text) == t.max {
		_, text, _ = bytes.Cut(text, []byte("\n"))
	}
	return string(bytes.TrimSpace(bytes.ToValidUTF8(text, nil)))
}
