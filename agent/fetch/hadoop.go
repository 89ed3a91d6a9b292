package fetch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/liveness/transfer"
)

const (
	maxClientOutput = 500             // bytes of the client's output to include in an error
	maxKeptOutput   = 64 << 10        // bytes of the client's output to buffer; secrets are removed before it is cut further
	clientGrace     = 2 * time.Second // how long to wait for the client's pipes to close after it exits or is killed
	clientFileName  = "content"       // name of the file that the client creates in its temporary directory
)

// openHadoop runs `hadoop fs -copyToLocal` as the task's user to download u into a temporary
// directory, and opens the result. Closing the stream removes the directory.
func (f *Fetcher) openHadoop(ctx context.Context, guard *transfer.Guard, j Job, u uri, m *meter) (s stream, err error) {
	dir, err := os.MkdirTemp(f.cfg.CacheDir, clientDirPrefix)
	if err != nil {
		return stream{}, err
	}
	cleanup := func() error { return os.RemoveAll(dir) }
	defer func() {
		if err != nil {
			err = errors.Join(err, cleanup())
		}
	}()
	if err := os.Chown(dir, int(j.UID), int(j.GID)); err != nil {
		return stream{}, err
	}
	if err := f.runClient(ctx, guard, j, u, dir, m); err != nil {
		return stream{}, err
	}
	// The task's user controls dir, so don't follow symlinks out of it, and accept only a regular
	// file.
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
	return stream{ReadCloser: &tempFile{File: file, cleanup: cleanup}, size: st.Size()}, nil
}

// tempFile is a file that is removed when it is closed.
type tempFile struct {
	*os.File
	cleanup func() error
}

func (s *tempFile) Close() error { return errors.Join(s.File.Close(), s.cleanup()) }

// runClient runs the Hadoop client until it exits or ctx is done. It polls the size of dir and
// records it in m for progress messages. Whenever the size changes, it resets the guard, which
// would otherwise cancel the download as stalled.
func (f *Fetcher) runClient(ctx context.Context, guard *transfer.Guard, j Job, u uri, dir string, m *meter) error {
	output := &tailBuffer{max: maxKeptOutput}
	cmd := exec.CommandContext(ctx, f.cfg.HadoopClient, "fs", "-copyToLocal", u.value, filepath.Join(dir, clientFileName))
	cmd.Dir = dir
	cmd.Env = clientEnv(j)
	cmd.Stdout = output
	cmd.Stderr = output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: j.UID, Gid: j.GID, Groups: groupsOf(j)}
	}
	// The client is a script that starts a JVM, so kill the whole process group.
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = clientGrace
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("can't start the Hadoop client: %w", err)
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	// Poll several times per stall timeout, so that progress is noticed before the guard fires.
	t := time.NewTicker(min(f.progressInterval, f.cfg.StallTimeout/4+1)) // +1 keeps the interval positive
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

// clientEnv returns the environment variables that the client needs. The rest of the agent's
// environment is withheld, because it may contain secrets that the task's user could then read.
func clientEnv(j Job) []string {
	var env []string
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		if name == "PATH" || name == "LANG" || name == "TZ" || strings.HasPrefix(name, "HADOOP_") || strings.HasPrefix(name, "JAVA_") {
			env = append(env, kv)
		}
	}
	if j.User != "" {
		env = append(env, "USER="+j.User)
	}
	return env
}

// dirSize returns the total size of the files in dir. All files count, because the client downloads
// under a temporary name.
func dirSize(dir string) (n int64) {
	// Errors are ignored: a file that is renamed during the walk is counted by the next poll.
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			if st, err := d.Info(); err == nil {
				n += st.Size()
			}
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
