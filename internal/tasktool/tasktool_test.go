package tasktool

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs/tarball"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// filesBelow lists the files and symlinks below dir.
func filesBelow(t *testing.T, dir string) string {
	var names []string
	must(t, filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			names = append(names, strings.TrimPrefix(name, dir+"/"))
		}
		return err
	}))
	return strings.Join(names, " ")
}

// TestTargets checks where a copy goes. The expectations are those of `docker cp -L`.
func TestTargets(t *testing.T) {
	from := t.TempDir()
	must(t, os.Mkdir(from+"/d", 0o755), os.WriteFile(from+"/d/f", nil, 0o644), os.Symlink("d/f", from+"/l"), os.Symlink(from+"/d", from+"/k"))
	for command, want := range map[string]string{
		"d/f .": "f old/x", "d/f new": "new old/x", "d/f old/": "old/f old/x", "d/f old/x": "old/x", "l .": "l old/x",
		"d old": "old/d/f old/x", "d/ new": "new/f old/x", "d/. old": "old/f old/x", "d/. new/": "new/f old/x", "k .": "k/f old/x",
		"d/f new/": "error: new/ is not a directory", "d old/x": "error: not a directory", "d a/b": "error: a/: no such file",
		"none .": "error: none: no such file", "d/f stdout": "error: stdout is a symlink",
	} {
		to := t.TempDir()
		must(t, os.Mkdir(to+"/old", 0o755), os.WriteFile(to+"/old/x", nil, 0o644))
		source, target, _ := strings.Cut(command, " ")
		if target == "stdout" {
			must(t, os.Symlink("/proc/self/fd/1", to+"/stdout"))
		}
		var archive, stderr bytes.Buffer
		code := Main([]string{PackVerb, from + "/" + source}, strings.NewReader(""), &archive, &stderr)
		if code == 0 {
			code = Main([]string{UnpackVerb, to + "/" + target, NameOf(source)}, &archive, nil, &stderr)
		}
		got := filesBelow(t, to)
		if text, fails := strings.CutPrefix(want, "error: "); fails && !strings.Contains(stderr.String(), text) || !fails && got != want {
			t.Errorf("cp %s: code %d, files %q, %q; want %s", command, code, got, &stderr, want)
		}
	}
}

// TestHostileTask sends archives that a tampered program could write.
func TestHostileTask(t *testing.T) {
	for _, tc := range []struct {
		entries, want string
		err           error
	}{
		{".bashrc", "", errs.Invalid},
		{"top/../.bashrc", "", errs.Invalid},
		{"topx", "", errs.Invalid},
		{"top:.ssh", "", nil},
		{"top/a:/etc top/b:.. top/d/c:../.. top/d/ok:../x", "copy/d/ok", nil},
		{"top/d/up:.. top/d/out:up/..", "copy/d/up", nil},
		{"top/d/up:.. top/d/up/out:..", "", errs.Conflict},
	} {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		for entry := range strings.FieldsSeq(tc.entries) {
			h := &tar.Header{Name: entry}
			if name, target, isLink := strings.Cut(entry, ":"); isLink {
				h = &tar.Header{Name: name, Linkname: target, Typeflag: tar.TypeSymlink}
			}
			must(t, w.WriteHeader(h))
		}
		must(t, w.Close())
		home := t.TempDir()
		err := Unpack(&archive, home, "copy", false /* allLinks */, tarball.Options{})
		if got := filesBelow(t, home); got != tc.want || !errors.Is(err, tc.err) {
			t.Errorf("%s: files %q, %v; want %q, %v", tc.entries, got, err, tc.want, tc.err)
		}
	}
}

// listen serves a new port of the loopback interface.
func listen(t *testing.T, serve func(*net.TCPConn)) *net.TCPAddr {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.AcceptTCP()
			if err != nil {
				return
			}
			go serve(conn)
		}
	}()
	return l.Addr().(*net.TCPAddr)
}

func TestForward(t *testing.T) {
	stdin, toProgram := io.Pipe()
	fromProgram, stdout := io.Pipe()
	exited := make(chan int)
	go func() { exited <- Main([]string{ForwardVerb}, stdin, stdout, io.Discard) }()
	f, err := NewForwarder(t.Context(), fromProgram, toProgram)
	must(t, err)
	defer f.Close()
	failures := make(chan error, 10)
	through := func(port int) *net.TCPAddr {
		return listen(t, func(c *net.TCPConn) {
			if err := f.Forward(t.Context(), c, uint16(port)); err != nil {
				failures <- err
			}
		})
	}
	// This server answers only after the client has closed its half.
	echo := through(listen(t, func(c *net.TCPConn) {
		all, _ := io.ReadAll(c)
		_, _ = c.Write(all)
		c.Close()
	}).Port)

	// A connection whose client reads nothing must not hold up the others.
	stalled, err := net.DialTCP("tcp", nil, through(listen(t, func(c *net.TCPConn) { _, _ = io.Copy(c, rand.Reader) }).Port))
	must(t, err)
	defer stalled.Close()

	var clients sync.WaitGroup
	for i := range MaxConnections + 20 {
		clients.Go(func() {
			c, err := net.DialTCP("tcp", nil, echo)
			if err != nil {
				t.Error(err)
				return
			}
			defer c.Close()
			sent := make([]byte, 1+3*toTaskWindow/(i+1))
			_, _ = rand.Read(sent)
			_, _ = c.Write(sent)
			_ = c.CloseWrite()
			if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, sent) {
				t.Errorf("got %d of %d bytes: %v", len(got), len(sent), err)
			}
		})
	}
	clients.Wait()

	// The task must not take the input of a client that has crashed for complete.
	arrived, ended := make(chan struct{}), make(chan error)
	crashing, err := net.DialTCP("tcp", nil, through(listen(t, func(c *net.TCPConn) {
		_, _ = c.Read(make([]byte, 1))
		close(arrived)
		_, err := io.ReadAll(c)
		ended <- err
	}).Port))
	must(t, err)
	_, _ = crashing.Write([]byte("half"))
	<-arrived
	must(t, crashing.SetLinger(0), crashing.Close())
	if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("after a reset by the client, the task reads %v", err)
	}
	<-failures

	if refused, err := net.DialTCP("tcp", nil, through(1)); err == nil { // the reset may come before Dial returns
		defer refused.Close()
	}
	if err := <-failures; err.Error() != "nothing in the task listens on port 1" {
		t.Error(err)
	}
	toProgram.Close()
	if code := <-exited; code != 0 {
		t.Errorf("exit code %d", code)
	}
	stdout.Close()
}
