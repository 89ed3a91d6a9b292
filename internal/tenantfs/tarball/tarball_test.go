package tarball

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"mezzo/api/errs"
)

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func openRoot(t testing.TB, dir string) *os.Root {
	root, err := os.OpenRoot(dir)
	must(t, err)
	t.Cleanup(func() { root.Close() })
	return root
}

// describe returns one line for each file below dir.
func describe(t testing.TB, dir string) (lines []string) {
	must(t, filepath.Walk(dir, func(file string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		st := info.Sys().(*syscall.Stat_t)
		line := fmt.Sprintf("%s %v %d:%d", strings.TrimPrefix(file, dir), info.Mode(), st.Uid, st.Gid)
		if target, err := os.Readlink(file); err == nil {
			line += " " + target
		} else if info.Mode().IsRegular() {
			content, _ := os.ReadFile(file)
			line += fmt.Sprintf(" %d links, %d bytes, %.20q, %d", st.Nlink, len(content), content, info.ModTime().Unix())
		}
		lines = append(lines, line)
		return nil
	}))
	return lines
}

// TestCopy copies one file of each kind.
func TestCopy(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	r := openRoot(t, from)
	must(t, r.Mkdir("d", 0o750), r.WriteFile("d/a", []byte("text"), 0o640), r.Link("d/a", "d/b"), r.Symlink("/etc/passwd", "link"),
		r.WriteFile("holes", make([]byte, 3*chunkBytes), 0o600), r.WriteFile(strings.Repeat("é", 100), nil, 0o700),
		r.Chmod("holes", 0o777|fs.ModeSetuid), r.Chtimes("d/a", time.Time{}, time.Unix(1e9, 0)), syscall.Mkfifo(from+"/pipe", 0o600))
	var archive bytes.Buffer
	var skipped []string
	must(t, Write(&archive, r, ".", ".", Options{Skipped: func(name, _ string) { skipped = append(skipped, name) }}))
	archive.WriteString("more")
	must(t, Extract(&archive, openRoot(t, to), Options{}))
	must(t, r.Remove("pipe"), r.Chmod("holes", 0o755)) // the only differences
	if d := cmp.Diff(describe(t, from), describe(t, to)); d != "" || archive.String() != "more" || fmt.Sprint(skipped) != "[pipe]" {
		t.Errorf("%q is unread, %v was skipped; the copy differs (-want +got):\n%s", &archive, skipped, d)
	}
}

// TestCutOff checks that no proper prefix of an archive passes for a whole one, and that none leaves a part of a file.
func TestCutOff(t *testing.T) {
	from := t.TempDir()
	must(t, os.WriteFile(from+"/zeros", make([]byte, 2048), 0o644), os.WriteFile(from+"/zé", nil, 0o644))
	var archive bytes.Buffer
	must(t, Write(&archive, openRoot(t, from), ".", ".", Options{}))
	for n := 0; n < archive.Len(); n += 256 {
		to := openRoot(t, t.TempDir())
		if err := Extract(bytes.NewReader(archive.Bytes()[:n]), to, Options{}); !errors.Is(err, errs.Invalid) {
			t.Errorf("%d of %d bytes: %v", n, archive.Len(), err)
		}
		if info, err := to.Stat("zeros"); err == nil && info.Size() != 2048 {
			t.Errorf("%d bytes leave a part of a file", n)
		}
	}
}

// archiveOf returns an archive for entries such as "file", "dir/", "sda device", "symlink -> target" and "hardlink => target".
func archiveOf(t testing.TB, entries string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for entry := range strings.SplitSeq(entries, ", ") {
		words := strings.Fields(entry)
		h := &tar.Header{Name: words[0], Mode: 0o777, Uid: os.Getuid(), Gid: os.Getgid()}
		switch {
		case len(words) == 3:
			h.Typeflag, h.Linkname = map[string]byte{"->": tar.TypeSymlink, "=>": tar.TypeLink}[words[1]], words[2]
		case len(words) == 2:
			h.Typeflag = tar.TypeBlock
		case !strings.HasSuffix(entry, "/"):
			h.Size = 4
		}
		must(t, w.WriteHeader(h))
		_, _ = w.Write([]byte("evil")[:h.Size])
	}
	must(t, w.Close())
	return b.Bytes()
}

// attack calls extract for a directory beside a victim, and fails the test if the victim changes.
func attack(t testing.TB, extract func(dir string) error) error {
	dir := t.TempDir()
	r := openRoot(t, dir)
	must(t, r.Mkdir("in", 0o700), r.Mkdir("out", 0o700), r.WriteFile("out/victim", []byte("good"), 0o600),
		r.Symlink("../out", "in/old"), r.Symlink("../out/victim", "in/oldfile"), syscall.Mkfifo(dir+"/in/pipe", 0o600))
	before := describe(t, dir+"/out")
	err := extract(dir + "/in")
	if top, _ := os.ReadDir(dir); len(top) != 2 || !cmp.Equal(before, describe(t, dir+"/out")) {
		t.Errorf("the archive has escaped: %q", describe(t, dir))
	}
	return err
}

func extracting(t testing.TB, archive []byte) func(string) error {
	return func(dir string) error { return Extract(bytes.NewReader(archive), openRoot(t, dir), Options{}) }
}

var attacks = map[string]error{
	"../out/victim":                   errs.Invalid,
	"/victim":                         errs.Invalid,
	"a/../b":                          errs.Invalid,
	"a/../../out/new":                 errs.Invalid,
	"l -> ../out, l/victim":           errs.Conflict,
	"l -> ../out, l/":                 errs.Conflict,
	"d/, l -> d, l/x":                 errs.Conflict,
	"old/victim":                      errs.Conflict,
	"d/, d -> ../out, d/victim":       errs.Conflict,
	". -> ../out":                     errs.Conflict,
	"l -> ../out/victim, l":           nil, // replaces the link
	"oldfile":                         nil,
	"pipe":                            errs.Conflict,
	"sda device":                      errs.Invalid,
	"l -> ., m -> l/.., m/out/new":    errs.Conflict,
	"d/f, l -> d, h => l/f":           errs.Invalid,
	"f, f, h => f, h => f":            nil,
	"h => .":                          errs.Invalid,
	"h => ../out/victim":              errs.Invalid,
	"h => old/victim":                 errs.Invalid,
	"h => oldfile":                    errs.Invalid,
	strings.Repeat("a/", maxDepth+10): errs.Invalid,
}

func TestHostileArchives(t *testing.T) {
	for entries, want := range attacks {
		if err := attack(t, extracting(t, archiveOf(t, entries))); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", entries, err, want)
		}
		if entries == "h => oldfile" { // a volume may have any symlink, with any number of names
			want = nil
		} else if want != nil {
			want = errs.Invalid
		}
		err := attack(t, func(dir string) error {
			return UnpackVolume(t.Context(), compress(t, archiveOf(t, entries)), dir, leaving(0))
		})
		if !errors.Is(err, want) {
			t.Errorf("%s, as a volume: %v, want %v", entries, err, want)
		}
	}
}

func FuzzExtract(f *testing.F) {
	for entries := range attacks {
		f.Add(archiveOf(f, entries))
	}
	f.Fuzz(func(t *testing.T, archive []byte) { _ = attack(t, extracting(t, archive)) })
}

// TestEndlessHoles sends an archive of a few blocks that describes a file of 1 TiB.
func TestEndlessHoles(t *testing.T) {
	for _, format := range []string{"gnu", "pax"} {
		archive := sh(t, t.TempDir(), "truncate -s 1T f; tar cS --format="+format+" f")
		o := Options{Progress: func(bytes int64) {
			if bytes > 1<<20 {
				t.Fatalf("%s: Extract goes on without reading", format)
			}
		}}
		if err := Extract(strings.NewReader(archive), openRoot(t, t.TempDir()), o); !errors.Is(err, errs.Exhausted) {
			t.Errorf("%s: got %v", format, err)
		}
	}
}

// TestUmask checks that the umask applies to copied files. It also copies a read-only directory, which must keep its files.
func TestUmask(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	defer sh(t, ".", "chmod -R u+w "+from+" "+to)
	archive := sh(t, from, "mkdir d; touch d/secret; chmod 444 d/secret; chmod 555 d; tar c d")
	defer syscall.Umask(syscall.Umask(0o027))
	must(t, Extract(strings.NewReader(archive), openRoot(t, to), Options{}))
	if got := sh(t, to, "stat -c %a d d/secret"); got != "550\n440\n" {
		t.Errorf("got the modes %q", got)
	}
}

// TestBoundedMemory copies more names and hard links than the packer may keep.
func TestBoundedMemory(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	sh(t, from, "mkdir a b; cd a; touch $(seq 100 229); ln * ../b")
	var archive bytes.Buffer
	p := newPacker(&archive, Options{})
	p.nameRoom, p.linkBytes = 0, 10*(len("a/100")+linkOverhead)
	p.Skipped = func(string, string) {
		if p.nameRoom < -2*minNames {
			t.Errorf("%d names are in memory", -p.nameRoom)
		}
	}
	must(t, syscall.Mkfifo(from+"/a/pipe", 0o600), p.write(openRoot(t, from), ".", "."), Extract(&archive, openRoot(t, to), Options{}))
	if got := sh(t, to, "find . -type f | wc -l; find b -type f -links 2 | wc -l"); got != "260\n10\n" || len(p.linked) > 10 {
		t.Errorf("got these numbers of files and links: %q; %d links are still in memory", got, len(p.linked))
	}
}

// TestChangingTree changes the tree when Write has read the first file.
func TestChangingTree(t *testing.T) {
	for script, want := range map[string]string{
		"rm b; rm -r d":                    "a:1",
		"echo 2 >new; mv new b":            "a:1 b:2 d/c:1",
		"rm -r d; ln -s /etc d":            "a:1 b:1",
		"rm b; mkfifo b":                   "a:1 d/c:1",
		"rm a b; echo 2 >b; ln b d/reused": "a:1 b:2 d/c:1 d/reused:2", // the new file may get the number of the old inode
	} {
		from, to := t.TempDir(), t.TempDir()
		sh(t, from, "mkdir d; echo 1 >a; ln a b; echo 1 >d/c")
		if strings.Contains(script, "reused") { // a coarse clock must not give both files the same time
			script = `old=$(stat -c %z a); until touch d; [ "$(stat -c %z d)" != "$old" ]; do :; done; ` + script
		}
		change := sync.OnceFunc(func() { sh(t, from, script) })
		var archive bytes.Buffer
		must(t, Write(&archive, openRoot(t, from), ".", ".", Options{Progress: func(int64) { change() }}))
		must(t, Extract(&archive, openRoot(t, to), Options{}))
		if got := strings.Join(strings.Fields(sh(t, to, "grep -r . | sort")), " "); got != want {
			t.Errorf("%s: got %s, want %s", script, got, want)
		}
	}
}
