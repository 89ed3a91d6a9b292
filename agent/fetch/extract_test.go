package fetch

// These tests unpack valid and malicious archives. Next to each sandbox is a file, outside/victim,
// that no archive must be able to change. checkTree (fetch_test.go) compares a directory with a list
// of entries written as "dir/", "symlink -> target" or "file mode=content". The archives
// testdata/hello.tar.* contain only hello.txt.

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs/tarball"
)

// modified is the arbitrary modification time of all archive members.
var modified = time.Unix(1_000_000_000, 0)

// newMember returns an archive member of the given tar type.
func newMember(typeflag byte, name, target string, mode int64, content string) member {
	return member{tar.Header{Typeflag: typeflag, Name: name, Linkname: target, Mode: mode,
		Size: int64(len(content)), ModTime: modified}, content}
}

// member is one entry of a test archive.
type member struct {
	tar.Header
	content string
}

func regFile(name, content string) member { return newMember(tar.TypeReg, name, "", 0o644, content) }
func dir(name string, mode int64) member  { return newMember(tar.TypeDir, name, "", mode, "") }
func symlink(name, target string) member  { return newMember(tar.TypeSymlink, name, target, 0o777, "") }
func hardLink(name, target string) member { return newMember(tar.TypeLink, name, target, 0o644, "") }

// tarOf returns a tar archive of members.
func tarOf(t testing.TB, members ...member) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, m := range members {
		if err := w.WriteHeader(&m.Header); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, m.content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func gzipOf(t testing.TB, content []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// zipOf returns a zip archive of members, converting their tar headers.
func zipOf(t testing.TB, members ...member) []byte {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, m := range members {
		zh := &zip.FileHeader{Name: m.Name, Method: zip.Deflate, Modified: modified}
		zh.SetMode(m.FileInfo().Mode())
		f, err := w.CreateHeader(zh)
		if err != nil {
			t.Fatal(err)
		}
		// Zip stores a symlink's target as its content. At most one of the two strings is set.
		if _, err := io.WriteString(f, m.content+m.Linkname); err != nil && m.Typeflag != tar.TypeDir {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// unpack unpacks content into sandboxDir, with limits of 1000 bytes and 20 files. The archive's name
// determines its format and the destination directory.
func unpack(t testing.TB, sandboxDir, name string, content []byte) error {
	t.Helper()
	source := filepath.Join(t.TempDir(), "source")
	if err := os.WriteFile(source, content, 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(source)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	root, err := os.OpenRoot(sandboxDir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	x := &extraction{
		ctx: t.Context(), sandbox: sandbox{root},
		dir: filepath.Dir(name), limits: tarball.Limits{Bytes: 1000, Entries: 20}, meter: newMeter(),
	}
	return x.run(uri{dest: name, archive: archiveOf(name)}, file)
}

// newGuardedSandbox creates a sandbox and a sibling directory, outside, that contains the file
// "victim". checkOutside fails the test if anything next to the sandbox has changed.
func newGuardedSandbox(t testing.TB) (sandboxDir, outside string, checkOutside func()) {
	t.Helper()
	parent := t.TempDir()
	sandboxDir, outside = parent+"/sandbox", parent+"/outside"
	for _, err := range []error{os.Mkdir(sandboxDir, 0o755), os.Mkdir(outside, 0o755),
		os.WriteFile(outside+"/victim", []byte("safe"), 0o600)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return sandboxDir, outside, func() {
		t.Helper()
		content, err := os.ReadFile(outside + "/victim")
		st, serr := os.Stat(outside + "/victim")
		outsideEntries, _ := os.ReadDir(outside)
		parentEntries, _ := os.ReadDir(parent)
		victimIntact := err == nil && serr == nil && string(content) == "safe" && st.Mode() == 0o600
		if !victimIntact || len(outsideEntries) != 1 || len(parentEntries) != 2 {
			t.Fatalf("files outside the sandbox changed: parent has %v, outside has %v, victim is %q with mode %v; errors: %v, %v",
				parentEntries, outsideEntries, content, st.Mode(), err, serr)
		}
	}
}

// validMembers returns the members of a harmless archive with the common member types, a read-only
// directory, a setuid file and a duplicate name.
func validMembers() []member {
	return []member{
		{Header: tar.Header{Typeflag: tar.TypeXGlobalHeader, PAXRecords: map[string]string{"comment": "a commit"}}},
		dir("./", 0o700),
		dir("app", 0o550),
		newMember(tar.TypeReg, "app/run", "", 0o6755, "#!"),
		regFile("app/lib/deep.so", "so"),
		symlink("app/lib/now", "deep.so"),
		symlink("app/python", "/usr/bin/python3"),
		hardLink("app/again", "app/run"),
		regFile("app/twice", "1"),
		regFile("app/twice", "22"),
	}
}

// TestExtract checks the unpacked files for every supported format. It also checks that modification
// times are kept, setuid bits are dropped, and the sandbox keeps its own mode.
func TestExtract(t *testing.T) {
	all := validMembers()
	data := tarOf(t, all...)
	want := []string{
		"app/", "app/again 755=#!", "app/lib/", "app/lib/deep.so 644=so", "app/lib/now -> deep.so",
		"app/python -> /usr/bin/python3", "app/run 755=#!", "app/twice 644=22",
	}
	hello := func(suffix string) []byte {
		data, err := os.ReadFile("testdata/hello.tar" + suffix)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	zippable := append(all[2:6:6], all[8:]...) // without the global header, "./", app/python and the hard link
	for _, tc := range []struct {
		name string
		data []byte
		want []string
	}{
		{"a.tar", data, want},
		{"a.tgz", gzipOf(t, data), want},
		{"a.tar.gz", gzipOf(t, data), want},
		{"a.tar.gz", append(gzipOf(t, data), make([]byte, 512)...), want}, // padding after the gzip stream
		{"a.zip", zipOf(t, zippable...),
			[]string{"app/", "app/lib/", "app/lib/deep.so 644=so", "app/lib/now -> deep.so", "app/run 755=#!", "app/twice 644=22"}},
		{"a.tar.bz2", hello(".bz2"), []string{"hello.txt 644=hello\n"}},
		{"a.tbz2", hello(".bz2"), []string{"hello.txt 644=hello\n"}},
		{"a.tar.xz", hello(".xz"), []string{"hello.txt 644=hello\n"}},
		{"a.txz", hello(".xz"), []string{"hello.txt 644=hello\n"}},
		{"a.txt.gz", gzipOf(t, []byte("text")), []string{"a.txt 644=text"}},
		{"d/e/a.txt.gz", gzipOf(t, []byte("text")), []string{"d/", "d/e/", "d/e/a.txt 644=text"}},
		{"d/a.tar", tarOf(t, regFile("x", "x")), []string{"d/", "d/x 644=x"}},
		{"a.tar", nil, nil}, // an empty file is an empty archive
	} {
		t.Run(tc.name, func(t *testing.T) {
			s, _, checkOutside := newGuardedSandbox(t)
			if err := unpack(t, s, tc.name, tc.data); err != nil {
				t.Error(err)
			}
			checkTree(t, s, tc.want...)
			checkOutside()
			if st, err := os.Stat(s); err != nil || st.Mode().Perm() != 0o755 {
				t.Errorf("the sandbox has mode %v, want 0755", st.Mode())
			}
			// Check full modes and times once, for the first case. app/run was archived with 06755
			// and loses setuid and setgid. app was archived with 0550, but its owner always gets
			// full access.
			if tc.name == "a.tar" && len(tc.data) > 0 {
				run, err := os.Stat(s + "/app/run")
				if err != nil || run.Mode() != 0o755 || !run.ModTime().Equal(modified) {
					t.Errorf("app/run has mode %v and mtime %v, %v", run.Mode(), run.ModTime(), err)
				}
				if app, err := os.Stat(s + "/app"); err != nil || app.Mode() != fs.ModeDir|0o750 || !app.ModTime().Equal(modified) {
					t.Errorf("app has mode %v and mtime %v, %v", app.Mode(), app.ModTime(), err)
				}
			}
		})
	}
}

// TestExtractRefuses checks that malicious, oversized and corrupt archives fail with the expected
// error class, and change nothing outside the sandbox.
func TestExtractRefuses(t *testing.T) {
	// These two inputs just exceed the unpack helper's limits of 1000 bytes and 20 files.
	big := strings.Repeat("x", 1001)
	many := make([]member, 21)
	for i := range many {
		many[i] = regFile(strings.Repeat("x", i+1), "")
	}
	good := gzipOf(t, tarOf(t, regFile("x", "x")))
	badSum := bytes.Clone(good)
	badSum[len(badSum)-8] ^= 1 // the CRC in the gzip trailer
	badZip := zipOf(t, regFile("x", "x"))
	badZip[bytes.Index(badZip, []byte("PK\x01\x02"))+16] ^= 1 // the CRC in the central directory entry
	encryptedZip := zipOf(t, regFile("x", "x"))
	encryptedZip[bytes.Index(encryptedZip, []byte("PK\x01\x02"))+8] |= 1 /* encrypted */ // the flags in the central directory entry
	for _, tc := range []struct {
		name, archive string
		data          []byte
		class         error // nil: any error
	}{
		{"leading dot-dot", "a.tar", tarOf(t, regFile("../x", "x")), errs.Invalid},
		{"dot-dot in the middle", "a.tar", tarOf(t, regFile("a/../../x", "x")), errs.Invalid},
		{"dot-dot that stays inside", "a.tar", tarOf(t, regFile("a/../x", "x")), errs.Invalid},
		{"absolute", "a.tar", tarOf(t, regFile("/tmp/x", "x")), errs.Invalid},
		{"directory with dots", "a.tar", tarOf(t, dir("../d", 0o777)), errs.Invalid},
		{"the directory itself", "a.tar", tarOf(t, symlink(".", "../outside")), errs.Invalid},
		{"through a link", "a.tar", tarOf(t, symlink("l", "../outside"), regFile("l/victim", "bad")), nil},
		{"through a chain of symlinks", "a.tar",
			tarOf(t, dir("d", 0o755), symlink("d/l", ".."), symlink("m", "d/l/.."), regFile("m/outside/victim", "bad")), nil},
		{"directory through a link", "a.tar", tarOf(t, symlink("l", "../outside"), dir("l/d", 0o755)), nil},
		{"directory that is a link", "a.tar", tarOf(t, symlink("l", "../outside"), dir("l", 0o777)), nil},
		{"link instead of a directory", "a.tar", tarOf(t, dir("d", 0o777), symlink("d", "../outside")), errs.Invalid},
		{"hard link out", "a.tar", tarOf(t, hardLink("x", "../outside/victim"), regFile("x", "bad")), errs.Invalid},
		{"hard link through a link", "a.tar", tarOf(t, symlink("l", "../outside"), hardLink("x", "l/victim")), errs.Invalid},
		{"hard link to a link", "a.tar", tarOf(t, symlink("l", "../outside/victim"), hardLink("x", "l")), errs.Invalid},
		{"hard link to a missing file", "a.tar", tarOf(t, hardLink("x", "y")), errs.Invalid},
		{"device", "a.tar", tarOf(t, newMember(tar.TypeChar, "null", "", 0o666, "")), errs.Invalid},
		{"pipe", "a.tar", tarOf(t, newMember(tar.TypeFifo, "pipe", "", 0o666, "")), errs.Invalid},
		{"unknown type", "a.tar", tarOf(t, newMember('Z', "x", "", 0o666, "")), errs.Unsupported},
		{"large", "a.tar", tarOf(t, regFile("x", big)), errs.Exhausted},
		{"large in parts", "a.tar", tarOf(t, regFile("x", big[:600]), regFile("y", big[:600])), errs.Exhausted},
		{"too many files", "a.tar", tarOf(t, many...), errs.Exhausted},
		{"too many parent directories", "a.tar", tarOf(t, regFile(strings.Repeat("d/", 30)+"x", "")), errs.Exhausted},
		{"long name", "a.tar", tarOf(t, regFile(strings.Repeat("d/", 3000)+"x", "")), errs.Invalid},
		{"bomb", "a.gz", gzipOf(t, make([]byte, 1<<20)), errs.Exhausted},
		{"bomb in trailing padding", "a.tgz", gzipOf(t, append(tarOf(t, regFile("x", "x")), make([]byte, 1<<20)...)), errs.Exhausted},
		{"invalid tar", "a.tar", []byte(big), errs.Corrupt},
		{"empty", "a.tgz", nil, errs.Corrupt},
		{"invalid gzip", "a.tgz", []byte("<html>"), errs.Corrupt},
		{"invalid bzip2", "a.tbz2", []byte("<html>"), errs.Corrupt},
		{"invalid xz", "a.txz", []byte("<html>"), errs.Corrupt},
		{"invalid zip", "a.zip", []byte("<html>"), errs.Corrupt},
		{"truncated", "a.tgz", good[:len(good)-10], errs.Corrupt},
		{"wrong checksum", "a.tgz", badSum, errs.Corrupt},
		{"zip with dots", "a.zip", zipOf(t, regFile("../x", "x")), errs.Invalid},
		{"absolute zip", "a.zip", zipOf(t, regFile("/x", "x")), errs.Invalid},
		{"zip through a link", "a.zip", zipOf(t, symlink("l", "../outside"), regFile("l/victim", "bad")), nil},
		{"zip of a device", "a.zip", zipOf(t, newMember(tar.TypeChar, "null", "", 0o666, "")), errs.Invalid},
		{"zip with a wrong checksum", "a.zip", badZip, errs.Corrupt},
		{"large zip", "a.zip", zipOf(t, regFile("x", big)), errs.Exhausted},
		{"encrypted zip", "a.zip", encryptedZip, errs.Unsupported},
		{"huge xz dictionary", "a.tar.xz", xzWithHugeDictionary(t), errs.Unsupported},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s, _, checkOutside := newGuardedSandbox(t)
			err := unpack(t, s, tc.archive, tc.data)
			if err == nil || tc.class != nil && !errors.Is(err, tc.class) {
				t.Errorf("got %v, want class %v", err, tc.class)
			}
			checkOutside()
		})
	}
}

// xzWithHugeDictionary returns an xz file whose header demands a dictionary of 4 GiB.
func xzWithHugeDictionary(t testing.TB) []byte {
	t.Helper()
	data, err := os.ReadFile("testdata/hello.tar.xz")
	if err != nil {
		t.Fatal(err)
	}
	// The block header follows the 12-byte stream header, starts with its own size, and ends with a
	// CRC. In it, the LZMA2 filter ID (0x21) and the length of its properties (1) precede the
	// encoded dictionary size, for which 40 is the maximum.
	block := data[12:][:4*(int(data[12])+1)]
	at := bytes.Index(block, []byte{0x21, 1})
	block[at+2] = 40
	binary.LittleEndian.PutUint32(block[len(block)-4:], crc32.ChecksumIEEE(block[:len(block)-4]))
	return data
}

// TestExtractTwice checks that existing symlinks and hard links are replaced rather than written
// through, and that an archive with a read-only directory can be unpacked twice.
func TestExtractTwice(t *testing.T) {
	s, outside, checkOutside := newGuardedSandbox(t)
	for name, plant := range map[string]func(string) error{
		"soft": func(p string) error { return os.Symlink(outside+"/victim", p) },
		"hard": func(p string) error { return os.Link(outside+"/victim", p) },
	} {
		if err := plant(s + "/" + name); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		if err := unpack(t, s, "a.tar",
			tarOf(t, regFile("soft", "new"), regFile("hard", "new"), dir("d", 0o500), regFile("d/x", "x"))); err != nil {
			t.Fatal(err)
		}
		checkTree(t, s, "d/", "d/x 644=x", "hard 644=new", "soft 644=new")
		checkOutside()
	}
}

// TestExtractIsInterrupted checks that an extraction whose context is already canceled returns the
// cause and leaves no files.
func TestExtractIsInterrupted(t *testing.T) {
	s, _, _ := newGuardedSandbox(t)
	root, err := os.OpenRoot(s)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	cause := errors.New("the task was killed")
	ctx, cancel := context.WithCancelCause(t.Context())
	x := &extraction{ctx: ctx, sandbox: sandbox{root},
		dir: ".", limits: tarball.Limits{Bytes: 1 << 30, Entries: 10}, meter: newMeter()}
	source := filepath.Join(t.TempDir(), "source")
	if err := os.WriteFile(source, gzipOf(t, make([]byte, 8<<20)), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(source)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	cancel(cause)
	if err := x.run(uri{dest: "x.gz", archive: singleFile}, file); !errors.Is(err, cause) {
		t.Errorf("got %v, want the cause of the cancellation", err)
	}
	checkTree(t, s)
}

// FuzzExtract checks that no archive causes a panic or changes anything outside the sandbox.
func FuzzExtract(f *testing.F) {
	// The first fuzz argument is an index into kinds, and so selects the format.
	kinds := []string{"a.tar", "a.tgz", "a.tbz2", "a.txz", "a.zip", "d/a.gz"}
	seeds := [][]member{
		validMembers()[1:],
		{symlink("l", "../outside"), regFile("l/victim", "bad"), hardLink("v", "l/victim")},
		{regFile("../outside/victim", "bad"), dir("l", 0), symlink("l", "..")},
		{symlink("a", "."), symlink("a/b", ".."), regFile("a/b/outside/victim", "bad")},
	}
	for _, members := range seeds {
		data := tarOf(f, members...)
		f.Add(byte(0), data)
		f.Add(byte(1), gzipOf(f, data))
		f.Add(byte(4), zipOf(f, members...))
		f.Add(byte(5), gzipOf(f, data))
	}
	for i, suffix := range []string{".bz2", ".xz"} {
		data, err := os.ReadFile("testdata/hello.tar" + suffix)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(byte(2+i), data)
	}
	f.Add(byte(3), xzWithHugeDictionary(f))
	f.Fuzz(func(t *testing.T, kind byte, data []byte) {
		s, _, checkOutside := newGuardedSandbox(t)
		_ = unpack(t, s, kinds[int(kind)%len(kinds)], data)
		checkOutside()
		for _, entry := range listTree(t, s) {
			if strings.Contains(entry, ".mezzo-") { // marks a file that is still being written
				t.Fatalf("temporary file left behind: %s", entry)
			}
		}
	})
}
