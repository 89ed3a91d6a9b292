package fetch

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
)

// TestCheck checks that Check accepts valid URIs, and rejects others with the expected error and
// without revealing the password "hush". output(…) sets a URI's output_file.
func TestCheck(t *testing.T) {
	for _, tc := range []struct {
		uri      *v1.CommandInfo_URI
		class    error
		wantText string
	}{
		{newURI("http://h/x"), nil, ""},
		{newURI("HTTPS://h/x"), nil, ""},
		{newURI("ftp://h/x"), nil, ""},
		{newURI("file:///x"), nil, ""},
		{newURI("/x"), nil, ""},
		{newURI("x"), nil, ""},
		{newURI("hdfs://h/x"), nil, ""},
		{newURI("s3a://bucket/x"), nil, ""},
		{newURI("http://h/x", output("a/b")), nil, ""},
		{newURI("http://h/", output("a")), nil, ""},
		{newURI("http://h/x#sha256:" + strings.Repeat("aB", 32)), nil, ""},
		{newURI("http://h/x#top"), nil, ""},
		{newURI(""), errs.Invalid, `uri "": it is empty`},
		{newURI("  "), errs.Invalid, "it is empty"},
		{newURI("http://h/"), errs.Invalid, "names no file"},
		{newURI("http://h"), errs.Invalid, "names no file"},
		{newURI("http://h/.."), errs.Invalid, "names no file"},
		{newURI("http:///x"), errs.Invalid, "no host"},
		{newURI("http://u:hush@h:x/y"), errs.Invalid, `uri "http://…": it can't be parsed`},
		{newURI("/x/.."), errs.Invalid, "names no file"},
		{newURI("file://x"), errs.Invalid, "must be absolute"},
		{newURI("../x"), errs.Invalid, "must not escape"},
		{newURI("a/../../x"), errs.Invalid, "must not escape"},
		{newURI("http://h/a\nb"), errs.Invalid, "control character"},
		{newURI("ftp://h/a%0d%0aDELE"), errs.Invalid, "control character"},
		{newURI("gopher://u:hush@h/x"), errs.Unsupported, `uri "gopher://h/x": unknown URI scheme "gopher"`},
		{newURI("http://h/x#md5:0123"), errs.Unsupported, "only sha256 and sha512"},
		{newURI("http://h/x#sha256:0123"), errs.Invalid, "4 digits instead of 64"},
		{newURI("http://h/x#sha256:"), errs.Invalid, "0 digits"},
		{newURI("http://h/x", output("")), errs.Invalid, "names no file"},
		{newURI("http://h/x", output("/etc/x")), errs.Invalid, "not a path below the sandbox"},
		{newURI("http://h/x", output("../x")), errs.Invalid, "not a path below the sandbox"},
		{newURI("http://h/x", output("a/../b")), errs.Invalid, `".."`},
		{newURI("http://h/x", output("a/")), errs.Invalid, "names no file"},
		{newURI("http://h/x", output("./.")), errs.Invalid, "names no file"},
		{newURI("http://h/x", output("a\x00")), errs.Invalid, "control character"},
	} {
		// A valid URI comes first, to show that Check examines all of them.
		err := Check([]*v1.CommandInfo_URI{newURI("http://h/ok"), tc.uri})
		if tc.class == nil {
			if err != nil {
				t.Errorf("%s: %v", tc.uri, err)
			}
			continue
		}
		if !errors.Is(err, tc.class) || !strings.Contains(err.Error(), tc.wantText) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: got %v; want class %v, and %q", tc.uri, err, tc.class, tc.wantText)
		}
	}
	if err := Check(nil); err != nil {
		t.Error(err)
	}
}

// TestRedact checks that redact removes credentials, queries and fragments, hides all but the scheme
// of a malformed URL, and leaves plain paths unchanged.
func TestRedact(t *testing.T) {
	for in, want := range map[string]string{
		"http://h/x":                       "http://h/x",
		"http://u:hush@h:1/x?hush#hush":    "http://h:1/x?…",
		"s3n://AKIA:hu/sh@bucket/x":        "s3n://…", // malformed: "hu" is taken for a port
		"s3n://AKIA:/hush@bucket/x":        "s3n://…", // parses as the host AKIA with an empty port
		"https://h/a%2Fb?X-Signature=hush": "https://h/a%2Fb?…",
		"http://u:hush%@h/":                "http://…", // malformed: an incomplete percent escape
		"/path/with@and?":                  "/path/with@and?",
		"relative":                         "relative",
	} {
		if got := redact(in); got != want {
			t.Errorf("%s: %q, want %q", in, got, want)
		}
	}
}

// TestArchiveOf checks which file names are recognized as archives, and of which format.
func TestArchiveOf(t *testing.T) {
	for name, want := range map[string]archiveKind{
		"a.tar": fileTree, "a.tgz": fileTree, "a.tar.gz": fileTree, "a.tbz2": fileTree, "d/a.tar.bz2": fileTree,
		"a.txz": fileTree, "a.tar.xz": fileTree, "a.zip": fileTree, "a.gz": singleFile,
		"a": notArchive, "a.jar": notArchive, ".gz": notArchive, "d/.tar": notArchive, "tar": notArchive, "a.tar.gz.asc": notArchive,
	} {
		if got := archiveOf(name); got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}

// FuzzCheck checks that every URI is either rejected with a known error class or has a destination
// inside the sandbox.
func FuzzCheck(f *testing.F) {
	for _, s := range []string{"http://h/x", "/a/..", "file:///..", "x#sha256:00", "hdfs://h/..", "http://h/%2e%2e", "ftp://[::1%25x]/y"} {
		f.Add(s, "", false)
		f.Add(s, "a/../..", true)
	}
	f.Fuzz(func(t *testing.T, value, out string, hasOut bool) {
		in := newURI(value)
		if hasOut {
			in.OutputFile = &out
		}
		u, err := parse(in)
		if err != nil {
			if !errors.Is(err, errs.Invalid) && !errors.Is(err, errs.Unsupported) {
				t.Fatalf("error has an unexpected class: %v", err)
			}
			return
		}
		if !filepath.IsLocal(u.dest) || u.dest == "." || strings.ContainsRune(u.dest, 0) {
			t.Fatalf("%q has the unsafe destination %q", value, u.dest)
		}
	})
}
