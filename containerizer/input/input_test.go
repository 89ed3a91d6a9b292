package input

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func sh(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

const list = `find . -mindepth 1 -printf '%P\n' | LC_ALL=C sort`

// launch copies a small project into a sandbox in which a script has run, and returns that sandbox.
func launch(t *testing.T, before string) (r Records, sandbox string) {
	return launchIn(t, t.TempDir(), before)
}

func launchIn(t *testing.T, dir, before string) (r Records, sandbox string) {
	sh(t, dir, `mkdir -p from/d/e from/empty sandbox; cd from; echo a >a; echo b >d/b; : >d/e/c; ln -s a link; echo mine >stdout
		: >"$(printf 'odd\377')"; seq 100000 >large; cd ../sandbox; echo log >stdout; `+before)
	r, sandbox = Records{Dir: filepath.Join(dir, "records"), Boot: "first"}, filepath.Join(dir, "sandbox")
	check(t, r.Copy(t.Context(), "c", filepath.Join(dir, "from"), sandbox, uint32(os.Getuid()), uint32(os.Getgid())))
	return r, sandbox
}

func TestCopy(t *testing.T) {
	// The files are those of an interrupted Copy, and of a hostile archive that was fetched.
	_, sandbox := launch(t, `mkdir ../outside empty; ln -s ../outside d; echo part >large`)
	if got := sh(t, sandbox, `diff -r --no-dereference -x stdout ../from .; ls ../outside; cat stdout`); got != "log" {
		t.Errorf("got %q, want only the log", got)
	}
}

func TestCleanRemovesOnlyWhatIsUntouched(t *testing.T) {
	for task, want := range map[string]string{
		`cat a d/b link large; cp a copy`:          "copy stdout",
		`echo a >a`:                                "a stdout",
		`cp -p a t; echo A >a; touch -r t a; rm t`: "a stdout",
		`cp -p a t; rm a; mv t a`:                  "a stdout",
		`mv a x; mv x a; chmod +x d/b`:             "a d d/b stdout",
		`ln d/b empty/b`:                           "d d/b empty empty/b stdout",
		`mv d out`:                                 "out out/b out/e out/e/c stdout",
		`rmdir empty; mkdir empty; ln -sf large link; echo >d/e/new`: "d d/e d/e/new empty link stdout",
		`mv d out; ln -s out d`: "d out out/b out/e out/e/c stdout",
	} {
		t.Run(task, func(t *testing.T) {
			r, sandbox := launch(t, ":")
			sh(t, sandbox, task)
			for range 2 {
				check(t, r.Clean("c"))
			}
			if got := sh(t, sandbox, list+"; ls "+r.Dir); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// TestWriteAtOnce writes through a mapping, as soon as Copy has returned. tmpfs does not change the ctime for that.
func TestWriteAtOnce(t *testing.T) {
	inMemory, err := os.MkdirTemp("/dev/shm", "input")
	check(t, err)
	defer os.RemoveAll(inMemory)
	for _, dir := range []string{t.TempDir(), inMemory} {
		r, sandbox := launchIn(t, dir, ":")
		f, err := os.OpenFile(filepath.Join(sandbox, "large"), os.O_RDWR, 0)
		check(t, err)
		mapped, err := unix.Mmap(int(f.Fd()), 0, 500_000, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		check(t, err)
		mapped[len(mapped)-1]++
		check(t, errors.Join(unix.Munmap(mapped), f.Close(), r.Clean("c")))
		if got := sh(t, sandbox, list); got != "large stdout" {
			t.Errorf("in %s: got %q", dir, got)
		}
	}
}

// A changed original stands for a write whose ctime has not reached the disk.
func TestRebootComparesContents(t *testing.T) {
	for script, want := range map[string]string{
		`echo a >a`:            "a stdout",
		`echo B >../from/d/b`:  "d d/b stdout",
		`echo >>../from/d/e/c`: "d d/e d/e/c stdout",
		`rm -r ../from/d`:      "d d/b d/e d/e/c stdout",
	} {
		r, sandbox := launch(t, ":")
		sh(t, sandbox, script)
		r.Boot = "second"
		_ = r.Clean("c") // A missing original is an error.
		if got := sh(t, sandbox, list+"; ls "+r.Dir); got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}
