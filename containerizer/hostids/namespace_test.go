package hostids

import (
	"fmt"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
)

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
		err := NewNamespaces(Mapping{{HostID: first, Size: Size}}, 0, func(dir string) error {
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
