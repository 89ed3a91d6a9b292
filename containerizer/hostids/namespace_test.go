package hostids

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
)

// TestMemoryIsNotCopied checks that a new namespace has its mapping, and leaves the caller's pages writable. After a
// fork, the first write to each page would be a fault.
func TestMemoryIsNotCopied(t *testing.T) {
	testenv.NeedRoot(t, "creates user namespaces for other users")
	const pages = 2000
	memory, err := unix.Mmap(-1, 0, pages*os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(memory) }()
	_ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE) // fails if the kernel has no huge pages
	faultsOfWriting := func() int64 {
		var before, after unix.Rusage
		_ = unix.Getrusage(unix.RUSAGE_SELF, &before) // never fails
		for i := 0; i < len(memory); i += os.Getpagesize() {
			memory[i]++
		}
		_ = unix.Getrusage(unix.RUSAGE_SELF, &after)
		return after.Minflt - before.Minflt
	}
	faultsOfWriting()
	err = NewNamespaces(Mapping{{HostID: Lowest, Size: Size}}, nil, 0, func(dir string) error {
		for file, want := range map[string]string{
			"uid_map": fmt.Sprint(0, Lowest, Size), "gid_map": fmt.Sprint(0, Lowest, Size), "setgroups": "allow",
		} {
			text, err := os.ReadFile(dir + "/../" + file)
			if got := strings.Join(strings.Fields(string(text)), " "); got != want {
				t.Errorf("%s is %q (%v), want %q", file, got, err, want)
			}
		}
		return nil
	})
	if faults := faultsOfWriting(); err != nil || faults > pages/2 {
		t.Errorf("writing to %d pages took %d faults; the error is %v", pages, faults, err)
	}
}

// TestInotifyIsPerRange lets the user namespace of one range take all the inotify instances that it can. That of another
// range and the host's root must still get some.
func TestInotifyIsPerRange(t *testing.T) {
	testenv.NeedRoot(t, "creates user namespaces for other users")
	testenv.NeedProgram(t, "perl")
	testenv.NeedProgram(t, "nsenter")
	defer func(f func() bool) { mayHaveOwners = f }(mayHaveOwners)
	mayHaveOwners = func() bool { return true } // this test needs no runtime
	// take opens instances, and keeps them until the test ends.
	take := func(first uint32, most int) (got int) {
		err := NewNamespaces(Mapping{{HostID: first, Size: Size}}, nil, 0, func(dir string) error {
			script := fmt.Sprintf(`$| = 1; $n = 0; $n++ while $n < %d && syscall(%d, 0) >= 0; print "$n\n"; <STDIN>`, most, unix.SYS_INOTIFY_INIT1)
			cmd := exec.CommandContext(t.Context(), "sh", "-c", `ulimit -n $(ulimit -Hn); exec nsenter --user=$0/user perl -e "$1"`, dir, script)
			_, _ = cmd.StdinPipe() // after an error, Start fails
			out, _ := cmd.StdoutPipe()
			started := make(chan error)
			go func() { started <- cmd.Start() }() // on a thread that acts as root
			if err := <-started; err != nil {
				return err
			}
			t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
			_, err := fmt.Fscan(out, &got)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	if n := take(Lowest, 1<<30); n == 0 {
		t.Fatal("the first range got no instance")
	}
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC)
	if err != nil {
		t.Fatalf("the host's root gets no instance: %v", err)
	}
	defer unix.Close(fd)
	if n := take(Lowest+Size, 10); n != 10 {
		t.Errorf("the second range got %d of 10 instances", n)
	}
}
