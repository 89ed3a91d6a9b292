package fetch

// These tests check that Hadoop and FTP downloads give the same guarantees as HTTP: files are
// complete, stalls time out, and secrets (which contain "hush") don't leak. They use a shell script
// as the Hadoop client, and a minimal FTP server.
//
// Shared helpers are in fetch_test.go: newJob creates an empty sandbox, and checkTree compares a
// directory with a list of entries written as "dir/" or "file mode=content". An empty cache directory
// contains only "files/".

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/testenv"
)

// fakeHadoop writes a shell script that acts as the Hadoop client, and returns its path. In the
// script, $3 is the URI and $4 the destination file.
func fakeHadoop(t *testing.T, script string) string {
	t.Helper()
	// Not t.TempDir, because other users must be able to run the script.
	dir, err := os.MkdirTemp("/tmp", "fetch")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	p := dir + "/hadoop"
	if err := errors.Join(os.Chmod(dir, 0o755), os.WriteFile(p, []byte("#!/bin/sh\n"+script), 0o755)); err != nil {
		t.Fatal(err)
	}
	return p
}

// TestHadoop checks the client's arguments, that the agent's environment does not leak to it, and
// that its temporary directories are removed.
func TestHadoop(t *testing.T) {
	t.Setenv("SECRET", "hush")
	scratchDir := t.TempDir() + "/cache"
	f := newFetcher(t, Config{CacheDir: scratchDir, HadoopClient: fakeHadoop(t, `echo "$1 $2 $3 $SECRET" > "$4"`)})
	j := newJob(t, newURI("hdfs://h:9000/a/b.txt?x"), newURI("s3n://b/c", cached, output("d")))
	if err := f.Fetch(t.Context(), j); err != nil {
		t.Fatal(err)
	}
	// Each file contains the client's arguments, followed by an empty $SECRET. Unlike with HTTP, the
	// query is part of the default file name.
	for name, want := range map[string]string{"b.txt?x": "fs -copyToLocal hdfs://h:9000/a/b.txt?x \n", "d": "fs -copyToLocal s3n://b/c \n"} {
		if got, err := os.ReadFile(filepath.Join(j.Sandbox, name)); err != nil || string(got) != want {
			t.Errorf("%s contains %q, %v; want %q", name, got, err, want)
		}
	}
	if left := listTree(t, scratchDir); len(left) != 2 {
		t.Errorf("cache directory contains %q, want only files/ and one cached file", left)
	}
}

// TestHadoopFileName checks that logs and errors omit a file name that contains secret parts of the URI.
func TestHadoopFileName(t *testing.T) {
	var log strings.Builder
	f := newFetcher(t, Config{HadoopClient: fakeHadoop(t, `echo > "$4"`)})
	f.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
	// The file name is everything after the last slash. Only "plain" is safe to log.
	j := newJob(t, newURI("hdfs://h/x?key=hush"), newURI("hdfs://h/x?key=a/hush"), newURI("s3n://AKIA:hush@b"), newURI("hdfs://h/plain"))
	if err := f.Fetch(t.Context(), j); err != nil {
		t.Errorf("Fetch: %v", err)
	}
	if strings.Contains(log.String(), "hush") {
		t.Errorf("the log reveals a secret:\n%s", &log)
	}
	if !strings.Contains(log.String(), "to=plain") {
		t.Errorf("the log lacks the harmless file name:\n%s", &log)
	}
	// A name of more than 255 bytes makes the final rename fail, whose error would normally quote
	// it.
	j = newJob(t, newURI("hdfs://h/x?key=hush"+strings.Repeat("0", 255)))
	if err := f.Fetch(t.Context(), j); err == nil || strings.Contains(err.Error(), "hush") {
		t.Errorf("a file name that is too long: got %v, want an error without the secret", err)
	}
}

// TestHadoopFails checks the errors for a client that fails, stalls, produces no regular file, does
// not exist or is not configured.
func TestHadoopFails(t *testing.T) {
	for _, tc := range []struct {
		script   string
		class    error
		wantText string
	}{
		{`echo "no key hush for $3" >&2; exit 3`, errs.Unavailable, `exit status 3, "no key … for s3n://b/x"`},
		// An error quotes the last 500 bytes of output. With a space and 492 zeros after the URI,
		// they would begin inside the password if the output were truncated before it is redacted.
		{`printf "%s %0492d" "$3" 0; exit 3`, errs.Unavailable, "://b/x 000"},
		{`exit 0`, errs.Unavailable, "left no file"},
		{`ln -s /etc/passwd "$4"`, errs.Unavailable, "left no file"},
		{`mkdir "$4"`, errs.Invalid, "not a regular file"},
		{`mkfifo "$4"`, errs.Invalid, "not a regular file"},
		{`echo some > "$4"; sleep 1000 & wait`, errs.Unavailable, "no data received for 300ms"},
	} {
		patience := time.Minute // On a busy machine, a client that does not stall can start late.
		if strings.Contains(tc.script, "sleep") {
			patience = 300 * time.Millisecond
		}
		f := newFetcher(t, Config{StallTimeout: patience, CacheDir: t.TempDir() + "/cache", HadoopClient: fakeHadoop(t, tc.script)})
		j := newJob(t, newURI("s3n://AKIA:hush@b/x")) // AKIA stands for an AWS access key ID, which is secret too
		err := f.Fetch(t.Context(), j)
		if !errors.Is(err, tc.class) || !strings.Contains(err.Error(), tc.wantText) ||
			strings.Contains(err.Error(), "hush") || strings.Contains(err.Error(), "AKIA") {
			t.Errorf("%s: got %v; want class %v, and %q", tc.script, err, tc.class, tc.wantText)
		}
		checkTree(t, j.Sandbox) // it must be empty
		checkTree(t, f.cfg.CacheDir, "files/")
	}
	f := newFetcher(t, Config{HadoopClient: "/none"})
	if err := f.Fetch(t.Context(), newJob(t, newURI("hdfs://h/x"))); err == nil || !strings.Contains(err.Error(), "start the Hadoop client") {
		t.Errorf("nonexistent client: %v", err)
	}
	if err := newFetcher(t, Config{}).Fetch(t.Context(), newJob(t, newURI("hdfs://h/x"))); !errors.Is(err, errs.Unsupported) {
		t.Errorf("no client configured: %v", err)
	}
}

// TestHadoopAsUser checks that the client runs with the task's UID and GID, and without the agent's
// groups.
func TestHadoopAsUser(t *testing.T) {
	testenv.NeedRoot(t, "runs the client as another user")
	// Not t.TempDir, which only root could reach.
	scratchDir, err := os.MkdirTemp("/tmp", "fetch")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(scratchDir)
	if err := os.Chmod(scratchDir, 0o711); err != nil {
		t.Fatal(err)
	}
	f := newFetcher(t, Config{CacheDir: scratchDir, HadoopClient: fakeHadoop(t, `id -u > "$4"; id -G >> "$4"`)})
	j := newJob(t, newURI("hdfs://h/x"))
	runAs(t, &j, 65534, 65533)
	if err := f.Fetch(t.Context(), j); err != nil {
		t.Fatal(err)
	}
	checkTree(t, j.Sandbox, "x 644=65534\n65533\n")
}

// startFTPServer starts an FTP server that serves data as the file a/x.txt, and returns its address.
// replies overrides the reply to a whole command line or to a command name. An empty reply makes the
// server stall.
func startFTPServer(t *testing.T, replies map[string]string, data string) string {
	t.Helper()
	control, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { control.Close() })
	go func() {
		for {
			conn, err := control.Accept()
			if err != nil {
				return
			}
			go ftpSession(conn, replies, data)
		}
	}()
	return control.Addr().String()
}

// ftpSession serves one control connection for startFTPServer.
func ftpSession(conn net.Conn, replies map[string]string, data string) {
	defer conn.Close()
	passive, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return
	}
	defer passive.Close()
	fmt.Fprint(conn, "220 hello\r\n")
	for s := bufio.NewScanner(conn); s.Scan(); {
		command, _, _ := strings.Cut(s.Text(), " ")
		reply, overridden := replies[s.Text()]
		if !overridden {
			reply, overridden = replies[command]
		}
		switch {
		case overridden && reply == "":
			continue
		case overridden: // send the override as it is
		case command == "EPSV": // the client asks for the port of the data connection
			reply = fmt.Sprintf("229 ok (|||%d|)", passive.Addr().(*net.TCPAddr).Port)
		case s.Text() == "RETR a/x.txt":
			fmt.Fprint(conn, "150 coming\r\n")
			d, err := passive.Accept()
			if err != nil {
				return
			}
			fmt.Fprint(d, data)
			d.Close()
			reply = "226 done"
		default:
			reply = map[string]string{"USER": "331 password", "PASS": "230 in", "TYPE": "200 ok",
				"SIZE": fmt.Sprintf("213 %d", len(data)), "RETR": "550 none", "QUIT": "221 bye"}[command]
			if reply == "" {
				reply = "502 not implemented"
			}
		}
		fmt.Fprint(conn, reply+"\r\n")
	}
}

// TestFTP checks successful FTP downloads, and that each failure gives the expected error, leaks no
// credentials and leaves no file.
func TestFTP(t *testing.T) {
	for _, tc := range []struct {
		name, uri string // %s in uri stands for the server's address
		replies   map[string]string
		class     error
		wantText  string
	}{
		{"good", "ftp://%s/a/x.txt", nil, nil, ""},
		{"password", "ftp://hushme:hush@%s/a/x.txt", map[string]string{"PASS": "530 denied", "PASS hush": "230 in"}, nil, ""},
		{"no size", "ftp://%s/a/x.txt", map[string]string{"SIZE": "500 unknown command"}, nil, ""},
		{"missing file", "ftp://%s/b/y.txt", nil, errs.NotFound, "550 File unavailable"},
		// In the next two cases the server echoes the credentials, which must not reach the error.
		{"wrong password", "ftp://hushme:hush@%s/a/x.txt", map[string]string{"PASS": "530 not hush"}, errs.Invalid, "530"},
		// The FTP library drops the reply code for a rejected USER, hence the different error.
		{"wrong user", "ftp://hushme@%s/a/x.txt", map[string]string{"USER": "530 not hushme"}, errs.Unavailable, "unexpected FTP reply"},
		{"truncated", "ftp://%s/a/x.txt", map[string]string{"SIZE": "213 1000"}, errs.Unavailable, "after 4 of 1000 bytes"},
		{"stall at PASS", "ftp://%s/a/x.txt", map[string]string{"PASS": ""}, errs.Unavailable, "no data received"},
		{"stall at TYPE", "ftp://%s/a/x.txt", map[string]string{"TYPE": ""}, errs.Unavailable, "no data received"},
		{"huge reply", "ftp://%s/a/x.txt", map[string]string{"USER": "331-" + strings.Repeat("x", maxReplyBytes)}, errs.Unavailable, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			patience := time.Minute // A busy machine must not look like a stall.
			if strings.HasPrefix(tc.name, "stall") {
				patience = 300 * time.Millisecond
			}
			f := newFetcher(t, Config{StallTimeout: patience})
			j := newJob(t, newURI(fmt.Sprintf(tc.uri, startFTPServer(t, tc.replies, "data"))))
			err := f.Fetch(t.Context(), j)
			if tc.class == nil {
				if err != nil {
					t.Error(err)
				}
				checkTree(t, j.Sandbox, "x.txt 644=data")
				return
			}
			if !errors.Is(err, tc.class) || !strings.Contains(err.Error(), tc.wantText) || strings.Contains(err.Error(), "hush") {
				t.Errorf("got %v; want class %v, and %q", err, tc.class, tc.wantText)
			}
			checkTree(t, j.Sandbox)
		})
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := newFetcher(t, Config{}).Fetch(ctx, newJob(t, newURI("ftp://127.0.0.1:1/x"))); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}

// TestFTPUnknownHost checks that a mistyped host name is the task's own error, for which no launch waits.
func TestFTPUnknownHost(t *testing.T) {
	if err := ftpError(&net.OpError{Op: "dial", Err: &net.DNSError{IsNotFound: true}}); !errors.Is(err, errs.Invalid) {
		t.Errorf("got %v, want errs.Invalid", err)
	}
}
