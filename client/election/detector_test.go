package election

// These tests check that each form of the --master flag yields the right addresses in the right order,
// and that an invalid flag yields an error that names the problem. A zk:// URL is parsed into an
// ensemble, which here means ZooKeeper's servers, path and credentials. Its Detector is a *watcher.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"mezzo/api/errs"
)

// TestDetectCyclesThroughList checks that the detector for an address list normalizes the addresses
// and cycles through them.
func TestDetectCyclesThroughList(t *testing.T) {
	for _, tc := range []struct {
		flag string
		want []string // results of successive calls to Detect
	}{
		{"127.0.0.1:5050", []string{"127.0.0.1:5050", "127.0.0.1:5050"}},
		{"host", []string{"host:5050"}},
		{"master@10.0.0.1:6060", []string{"10.0.0.1:6060"}},
		{"[::1]:6060", []string{"[::1]:6060"}},
		{"::1", []string{"[::1]:5050"}},
		{"[::1]", []string{"[::1]:5050"}},
		{"a, b:1 ,c", []string{"a:5050", "b:1", "c:5050", "a:5050"}},
		{"c,a,b", []string{"c:5050", "a:5050", "b:5050", "c:5050"}}, // the first as listed, then alphabetically
	} {
		t.Run(tc.flag, func(t *testing.T) {
			d, err := Parse(tc.flag)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			previous := ""
			for range tc.want {
				if previous, err = d.Detect(t.Context(), previous); err != nil {
					t.Fatal(err)
				}
				got = append(got, previous)
			}
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("addresses (-want +got):\n%s", diff)
			}
		})
	}
}

// TestDetectUnknownPrevious checks that Detect returns the first address if the previous one is not
// in the list.
func TestDetectUnknownPrevious(t *testing.T) {
	d, err := Parse("a,b")
	if err != nil {
		t.Fatal(err)
	}
	got, err := d.Detect(t.Context(), "elsewhere:5050")
	if err != nil || got != "a:5050" {
		t.Errorf("Detect = %q, %v; want a:5050", got, err)
	}
}

// TestDetectCanceled checks that Detect fails if its context is canceled.
func TestDetectCanceled(t *testing.T) {
	d, err := Parse("a")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := d.Detect(ctx, ""); !errors.Is(err, context.Canceled) {
		t.Errorf("Detect = %v, want context.Canceled", err)
	}
}

// TestParseErrors checks the class and text of the errors for invalid flags.
func TestParseErrors(t *testing.T) {
	for _, tc := range []struct {
		flag     string
		class    error
		wantText string
	}{
		{"", errs.Invalid, "bad host"},
		{"a,", errs.Invalid, "bad host"},
		{":5050", errs.Invalid, "bad host"},
		{"a:0", errs.Invalid, "port"},
		{"a:65536", errs.Invalid, "port"},
		{"a:b", errs.Invalid, "port"},
		{"a:1:2", errs.Invalid, "a:1:2"},
		{"a b:1", errs.Invalid, "bad host"},
		{"a,a:5050", errs.Invalid, "twice"},
		{"http://a:5050", errs.Unsupported, "http"},
		{"zk://", errs.Invalid, "server 1"},
		{"zk://h", errs.Invalid, "path"},
		{"zk://h/", errs.Invalid, "path"},
		{"zk://h//mesos", errs.Invalid, "path"},
		{"zk://h/me sos", errs.Invalid, "path"},
		{"zk://h/../mesos", errs.Invalid, "path"},
		{"zk://h:0/mesos", errs.Invalid, "server 1: port"},
		{"zk://h,/mesos", errs.Invalid, "server 2"},
		{"zk://user@h/mesos", errs.Invalid, "user:password"},
		{"zk://:pass@h/mesos", errs.Invalid, "user:password"},
		{"zk://user:@h/mesos", errs.Invalid, "user:password"},
		{"file://etc/mesos/zk", errs.Invalid, "absolute"},
		{"file:///none/at/all", errs.Invalid, "/none/at/all"},
	} {
		t.Run(tc.flag, func(t *testing.T) {
			_, err := Parse(tc.flag)
			if !errors.Is(err, tc.class) || !strings.Contains(err.Error(), tc.wantText) {
				t.Errorf("Parse = %v, want class %v naming %q", err, tc.class, tc.wantText)
			}
		})
	}
}

// TestParseZooKeeper checks how zk:// URLs are parsed, and that NewZooKeeper rejects other
// addresses.
func TestParseZooKeeper(t *testing.T) {
	for flag, want := range map[string]ensemble{
		"zk://h/mesos":                       {servers: []string{"h:2181"}, path: "/mesos"},
		"zk://h1:1, h2:2 ,[::1]/a/b/":        {servers: []string{"h1:1", "h2:2", "[::1]:2181"}, path: "/a/b"},
		"zk://user:pa:s@s,://@h1,h2:3/mesos": {}, // invalid: the password contains a slash
		"zk://user:pa:s@s,:@h1,h2:3/mesos":   {servers: []string{"h1:2181", "h2:3"}, path: "/mesos", auth: "user:pa:s@s,:"},
	} {
		d, err := Parse(flag)
		if want.servers == nil {
			if !errors.Is(err, errs.Invalid) {
				t.Errorf("Parse(%q) = %v, want errs.Invalid", flag, err)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", flag, err)
			continue
		}
		if diff := cmp.Diff(want, d.(*watcher).ensemble, cmp.AllowUnexported(ensemble{})); diff != "" {
			t.Errorf("%s (-want +got):\n%s", flag, diff)
		}
		if z, err := NewZooKeeper(flag, Config{}); err != nil || !cmp.Equal(z.ensemble, want, cmp.AllowUnexported(ensemble{})) {
			t.Errorf("%s: NewZooKeeper = %+v, %v", flag, z, err)
		}
	}
	for _, flag := range []string{"h:5050", "zk:/h/mesos", ""} {
		if _, err := NewZooKeeper(flag, Config{}); !errors.Is(err, errs.Invalid) {
			t.Errorf("NewZooKeeper(%q) = %v", flag, err)
		}
	}
}

// TestParseFile checks that a file:// flag is replaced by the file's content, and that errors do not
// reveal a password from the file.
func TestParseFile(t *testing.T) {
	for _, tc := range []struct {
		content string
		addr    string // expected result of Detect, for an address list
		path    string // expected ZooKeeper path, for a zk:// URL
		wantErr string
	}{
		{content: "a:1\n", addr: "a:1"},
		{content: " zk://user:pass@h/mesos\n", path: "/mesos"},
		{content: "\n", wantErr: "empty"},
		{content: "file:///etc/passwd", wantErr: "another file"},
		{content: strings.Repeat("a", maxFlagBytes+1), wantErr: "more than 65536 bytes"},
		{content: "zk://user:secret@h:x/mesos", wantErr: "port"},
		{content: "user:secret,x@h:x/mesos", wantErr: "address 1"},
	} {
		path := filepath.Join(t.TempDir(), "master")
		if err := os.WriteFile(path, []byte(tc.content), 0o600); err != nil {
			t.Fatal(err)
		}
		d, err := Parse("file://" + path)
		switch {
		case tc.wantErr != "":
			if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), tc.wantErr) || strings.Contains(err.Error(), "secret") {
				t.Errorf("%.40q: got %v, want %q", tc.content, err, tc.wantErr)
			}
		case err != nil:
			t.Errorf("%q: %v", tc.content, err)
		case tc.path != "":
			if got := d.(*watcher).ensemble.path; got != tc.path {
				t.Errorf("%q: path %q", tc.content, got)
			}
		default:
			if got, err := d.Detect(t.Context(), ""); err != nil || got != tc.addr {
				t.Errorf("%q: %q, %v", tc.content, got, err)
			}
		}
	}
}

// TestRedact checks that neither Redact nor a parse error reveals a password, even in a malformed
// flag.
func TestRedact(t *testing.T) {
	for flag, want := range map[string]string{
		"h:5050":                          "h:5050",
		"master@h:5050":                   "master@h:5050",
		"zk://h1,h2/mesos":                "zk://h1,h2/mesos",
		"zk://user:secret@h1,h2/mesos":    "zk://***@h1,h2/mesos",
		"zk://user:secret@secret@h/mesos": "zk://***@h/mesos",
		"zk://user:secret/secret@h/mesos": "zk://***@h/mesos",
		"zk://user:secret@h:x/mesos":      "zk://***@h:x/mesos",
		"zk:/user:secret@h/mesos":         "***@h/mesos",
		"user:secret@h":                   "***@h",
		"user:secret,secret@h":            "***@h",
		"user:secret://secret@h":          "***@h",
		"ZK://user:secret@h/mesos":        "***@h/mesos",
		"master@h,user:secret@h2":         "***@h2",
		"other://user:secret@h":           "other://***@h",
	} {
		if got := Redact(flag); got != want {
			t.Errorf("Redact(%q) = %q, want %q", flag, got, want)
		}
		for _, err := range []error{errorOf(Parse(flag)), errorOf(NewZooKeeper(flag, Config{}))} {
			if err != nil && strings.Contains(err.Error(), "secret") {
				t.Errorf("the error for %q reveals the password: %v", flag, err)
			}
		}
	}
	e, err := parseEnsemble("user:secret@h/mesos")
	if got := fmt.Sprintf("%v %+v", e, e); err != nil || strings.Contains(got, "secret") {
		t.Errorf("the parsed URL prints as %s (error %v), want no password", got, err)
	}
}

// errorOf returns only the error of a (value, error) result.
func errorOf[T any](_ T, err error) error { return err }

// FuzzRedact checks that a password before the last @ appears neither in Redact's result nor in a
// parse error.
func FuzzRedact(f *testing.F) {
	for _, s := range []string{"", "a", "://", "a/b", "a,b", "x@y", "[::1]:1", "é"} {
		f.Add(s, s)
	}
	f.Fuzz(func(t *testing.T, before, after string) {
		const secret = "5EcRe7"
		if strings.Contains(before+after, secret) || strings.Contains(after, "@") || strings.HasPrefix(before, "file:") {
			return // the secret may then appear outside the password, for example in the path of a file
		}
		for _, scheme := range []string{"zk://", ""} {
			flag := scheme + before + "u:" + secret + "@" + after
			shown := Redact(flag)
			if err := errorOf(Parse(flag)); err != nil {
				shown += err.Error()
			}
			if strings.Contains(shown, secret) {
				t.Errorf("the password of %q is revealed in %q", flag, shown)
			}
		}
	})
}

// FuzzEnsemble checks that an accepted URL has well-formed servers and an absolute path, and
// survives a round trip through String.
func FuzzEnsemble(f *testing.F) {
	for _, s := range []string{"", "h/p", "u:p@h:1,[::1]/a/b/", "@/", "u:p/q@h/p", "h//", "h/./p", "h/a@b", "::1/p"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		e, err := parseEnsemble(s)
		if err != nil {
			if !errors.Is(err, errs.Invalid) {
				t.Fatal(err)
			}
			return
		}
		for _, server := range e.servers {
			if _, _, err := net.SplitHostPort(server); err != nil {
				t.Fatal(err)
			}
		}
		again, err := parseEnsemble(strings.TrimPrefix(e.String(), "zk://"))
		again.auth = e.auth // String omits the credentials
		if err != nil || !cmp.Equal(again, e, cmp.AllowUnexported(ensemble{})) {
			t.Fatalf("round trip of %+v = %+v, %v", e, again, err)
		}
		if len(e.servers) == 0 || e.path[0] != '/' || e.path == "/" {
			t.Fatalf("parsed %+v, want at least one server and a path below /", e)
		}
	})
}

// FuzzParse checks that Parse never panics, and that an accepted address is a valid host:port that
// parses to itself.
func FuzzParse(f *testing.F) {
	for _, s := range []string{
		"", "a", "a:1,b:2", "[::1]:5050", "::1", "zk://h/p", "a:99999", "master@x:1", "[a", "%eth0:1", "::%%", "fe80::1%a]b",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, flag string) {
		if strings.HasPrefix(flag, "file:") {
			return // don't let the fuzzer read local files
		}
		d, err := Parse(flag)
		if err != nil {
			return
		}
		if _, ok := d.(static); !ok {
			return // not an address list, so Detect would connect to ZooKeeper
		}
		addr, err := d.Detect(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		host, port, err := net.SplitHostPort(addr)
		if err != nil || host == "" {
			t.Fatalf("address %q of %q: %v", addr, flag, err)
		}
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			t.Fatalf("port of %q of %q: %v", addr, flag, err)
		}
		again, err := Parse(addr)
		if err != nil {
			t.Fatalf("parse %q again: %v", addr, err)
		}
		if got, err := again.Detect(t.Context(), ""); err != nil || got != addr {
			t.Fatalf("parse %q again = %q, %v", addr, got, err)
		}
	})
}
