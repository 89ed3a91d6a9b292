package input

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs"
	"mezzo/internal/testenv"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sh runs a script as root, or as the user in as. It returns the words of the output.
func sh(t *testing.T, dir, script string, as ...syscall.Credential) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	if len(as) > 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &as[0]}
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

const (
	list = `find . -mindepth 1 -printf '%P\n' | LC_ALL=C sort`
	// describe shows all that a program can learn of the files, except for inode numbers and the times of new files.
	describe = `find . -mindepth 1 -printf '%P %M %U:%G %l ' \( -type f -printf '%n %s ' -o -true \) \( -mtime +1 -printf '%T@\n' -o -printf '\n' \) |
		LC_ALL=C sort; find . -type f | LC_ALL=C sort | xargs -r -d '\n' cat | cksum`
)

var user = syscall.Credential{Uid: 1234, Gid: 5678}

// newUpload makes a project of two layers in dir, and a sandbox in which a script has run.
func newUpload(t *testing.T, dir, before string, owner syscall.Credential) Upload {
	sh(t, dir, `umask 022; mkdir -p 1/d/e 1/empty 2/d/e sandbox; cd 1; echo a >a; echo b >d/b; ln -s a link; echo mine >stdout
		cd ../2; echo c >d/e/c; echo hidden >a; : >"$(printf 'odd\377')"; seq 100000 >large; cd ..
		find 1 2 -exec touch -hd '2001-02-03 04:05:06.7' {} +; cd sandbox; echo log >stdout; `+before+
		fmt.Sprintf("; chown -hR %d:%d ../1 ../2 .", owner.Uid, owner.Gid))
	return Upload{Layers: []string{dir + "/1", dir + "/2"}, Sandbox: dir + "/sandbox", UID: owner.Uid, GID: owner.Gid}
}

// task is an upload whose overlay is mounted, for the container "c".
type task struct {
	Upload
	store *Store
	view  string // the overlay
}

// openDir returns a new directory that every user can enter.
func openDir(t *testing.T) string {
	dir := t.TempDir()
	check(t, errors.Join(os.Chmod(dir, 0o755), os.Chmod(filepath.Dir(dir), 0o755)))
	return dir
}

// start mounts an overlay in dir. It skips the test unless that runs as root.
func start(t *testing.T, dir, before string) *task {
	testenv.NeedRoot(t, "mounts an overlay")
	k := &task{Upload: newUpload(t, dir, before, user), store: &Store{Dir: dir + "/store"}, view: dir + "/view"}
	work, err := k.store.Prepare(t.Context(), "c", k.Upload)
	check(t, errors.Join(err, os.Mkdir(k.view, 0o700)))
	check(t, Mount(k.view, k.Upload, work))
	first := k.store
	t.Cleanup(func() {
		_ = unix.Unmount(k.view, unix.MNT_DETACH)
		check(t, first.Remove("c"))
		first.closeEnded()
	})
	root, err := os.Open(k.view)
	check(t, err)
	defer root.Close()
	check(t, k.store.Add("c", k.Upload, root, k.view))
	return k
}

// fetched stands for a hostile archive that was fetched into the sandbox.
const fetched = `mkdir ../outside empty; ln -s ../outside d; echo part >large; echo kept >empty/kept; touch -r ../1/a empty`

func TestCopy(t *testing.T) {
	u := newUpload(t, t.TempDir(), fetched, syscall.Credential{Uid: uint32(os.Getuid()), Gid: uint32(os.Getgid())})
	check(t, (&Store{Dir: t.TempDir()}).Copy(t.Context(), "c", u))
	const script = `cat a d/b d/e/c link empty/kept stdout; cmp large ../2/large; ls ../outside; date -r d/e/c +%S.%1N; date -r d +%Y`
	if got, want := sh(t, u.Sandbox, script), "a b c a kept log 06.7 2001"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestTask runs each script in an overlay and in a copy, which must then look the same. The overlay's sandbox must have only the
// results, and those must be as the task has seen them.
func TestTask(t *testing.T) {
	testenv.NeedRoot(t, "mounts an overlay")
	testenv.NeedProgram(t, "perl")
	dir := testenv.SmallDisk(t, 64)                                                 // each unmount syncs the file system
	const rename = `mv() { perl -e 'rename $ARGV[0], $ARGV[1] or die $!' "$@"; }; ` // the program mv would copy after an error
	// A copy keeps no trace of a file that has returned to its name.
	afterRoundTrip := map[string]string{`mv a x; mv x a; chmod +x d/b`: "d d/b stdout", `mv d out; mv out d`: "stdout"}
	for script, want := range map[string]string{
		`cat a d/b link large; cp a copy`:          "copy stdout",
		`echo a >a`:                                "a stdout",
		`cp -p a t; echo A >a; touch -r t a; rm t`: "a stdout",
		`mv a x; mv x a; chmod +x d/b`:             "a d d/b stdout",
		`ln d/b empty/b`:                           "d d/b empty empty/b stdout",
		`rm -r a d/e link`:                         "d stdout",
		`rm -r d; mkdir -p d/e`:                    "d d/e stdout",
		`mv d out; ln -s out d`:                    "d out out/b out/e out/e/c stdout",
		`mv d out; rm out/b; echo >>out/e/c`:       "out out/e out/e/c stdout",
		`mv d out; rm -r out/e; mkdir out/e`:       "out out/b out/e stdout",
		`mv d/e d/f; mv d out`:                     "out out/b out/f out/f/c stdout",
		`mv d out; mkdir new; mv out/e new/f`:      "new new/f new/f/c out out/b stdout",
		`mv d/e e; mv empty d/e; mv d e/d`:         "e e/c e/d e/d/b e/d/e stdout",
		`mv d out; mv out d`:                       "d stdout",
	} {
		t.Run(script, func(t *testing.T) {
			check(t, os.Mkdir(dir+"/t", 0o755))
			t.Cleanup(func() { check(t, os.RemoveAll(dir+"/t")) })
			k, plain := start(t, dir+"/t", ":"), newUpload(t, openDir(t), ":", user)
			copies := &Store{Dir: t.TempDir()}
			check(t, copies.Copy(t.Context(), "c", plain))
			inOverlay, inCopy := sh(t, k.view, rename+script+";"+describe, user), sh(t, plain.Sandbox, rename+script+";"+describe, user)
			if inOverlay != inCopy {
				t.Errorf("the overlay has\n%s\nbut a copy has\n%s", inOverlay, inCopy)
			}
			check(t, unix.Unmount(k.view, unix.MNT_DETACH))
			for range 2 {
				check(t, (&Store{Dir: k.store.Dir}).Settle("c")) // as after a restart of the agent, or a reboot
			}
			if got := sh(t, k.Sandbox, list); got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
			results := `for f in ` + want + `; do stat -c '%n %A %u:%g' $f; find $f -maxdepth 0 -mtime +1 -printf '%T@ '; cat $f 2>&1 || :; done`
			if got, seen := sh(t, k.Sandbox, results), sh(t, plain.Sandbox, results); got != seen {
				t.Errorf("the results are\n%s\nbut the task has seen\n%s", got, seen)
			}
			check(t, copies.Settle("c"))
			if got := sh(t, plain.Sandbox, list); got != cmp.Or(afterRoundTrip[script], want) {
				t.Errorf("the results of a copy are %q", got)
			}
		})
	}
}

func TestUploadHidesFetchedFiles(t *testing.T) {
	k := start(t, openDir(t), fetched)
	if got := sh(t, k.view, `cat d/b empty/kept stdout; cmp large ../2/large`); got != "b kept log" {
		t.Errorf("got %q", got)
	}
}

// TestSettleOnFullDisk checks that a failure is reported, and that the next call brings back no removed file.
func TestSettleOnFullDisk(t *testing.T) {
	disk := testenv.SmallDisk(t, 8)
	k := start(t, disk, ":")
	sh(t, k.view, "mv d out; rm out/b", user)
	free := testenv.FillDisk(t, disk)
	if err := k.store.Settle("c"); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	free()
	check(t, k.store.Settle("c"))
	if got := sh(t, k.Sandbox, list+"; cat out/e/c"); got != "out out/e out/e/c stdout c" {
		t.Errorf("got %q", got)
	}
}

// TestSettleAsksForSpace checks that nothing is copied without admission, and that the sandbox still ends as an ordinary directory.
func TestSettleAsksForSpace(t *testing.T) {
	k := start(t, openDir(t), ":")
	sh(t, k.view, "mv d out; rm out/b", user)
	var asked tenantfs.Use
	k.store.Admit = func(_, _ string, need tenantfs.Use) (func(), error) {
		asked = need
		return nil, errs.Exhausted
	}
	if err := k.store.Settle("c"); !errors.Is(err, errs.Exhausted) || asked.Files != 2 || asked.Bytes < 4096 {
		t.Errorf("got %v after a request for %+v, want a refusal of e and e/c", err, asked)
	}
	check(t, k.store.Remove("c"))
	if got := sh(t, k.Sandbox, list); got != "out stdout" {
		t.Errorf("got %q", got)
	}
}

// TestRefresh rotates the output as the logger does, after the task has looked at it.
func TestRefresh(t *testing.T) {
	k := start(t, openDir(t), ":")
	sh(t, k.view, "cat stdout; ! ls stdout.1")
	sh(t, k.Sandbox, "mv stdout stdout.1; echo new >stdout")
	check(t, k.store.Refresh("c", uint32(os.Getpid())))
	if got := sh(t, k.view, "cat stdout.1 stdout"); got != "log new" {
		t.Errorf("got %q", got)
	}
}

// TestDevice checks the number by which the agent finds the deleted files that a task keeps open.
func TestDevice(t *testing.T) {
	k := start(t, openDir(t), ":")
	device, _ := k.store.Device("c")
	if got := sh(t, k.view, "echo >new; echo >>a; stat -c %d new a | uniq", user); got != fmt.Sprint(device) {
		t.Errorf("the files are on %s, want %d", got, device)
	}
}

// TestContainerOfEarlierRelease covers a task that 0.4.0 has started, with a copy.
func TestContainerOfEarlierRelease(t *testing.T) {
	s := &Store{Dir: t.TempDir()}
	check(t, os.WriteFile(s.Dir+"/c", []byte(`{"Boot":"b"}`), 0o600))
	check(t, errors.Join(s.Refresh("c", 1), s.Settle("c"), s.Remove("c")))
	if got := sh(t, s.Dir, list); got != "" {
		t.Errorf("left: %q", got)
	}
}
