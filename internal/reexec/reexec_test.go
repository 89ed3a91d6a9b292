package reexec

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"
)

var (
	parent   = Helper{Name: "test-parent", Procs: 1}
	children = []Helper{
		{Name: "test-attached", Lifetime: Attached, Procs: 1},
		{Name: "test-detached", Lifetime: Detached, Procs: 2},
		{Name: "test-scoped", Lifetime: Scoped, Procs: 1},
	}
)

// A child describes itself, and then repeats what it reads on its socket. The parent starts a child with its own socket.
func init() {
	if slices.ContainsFunc(children, Helper.IsThisProcess) {
		socket := os.NewFile(3, "socket")
		fmt.Fprintln(socket, os.Args, os.Environ())
		_, _ = io.Copy(struct{ io.Writer }{socket}, struct{ io.Reader }{socket}) // without splice(2)
		os.Exit(0)
	}
	if parent.IsThisProcess() {
		i, _ := strconv.Atoi(os.Args[1])
		if _, err := children[i].Start(Options{Files: []*os.File{os.NewFile(3, "socket")}, NoScope: true}); err == nil {
			_, _ = io.Copy(io.Discard, os.Stdin)
		}
		os.Exit(1)
	}
}

func socketPair(t *testing.T) (own, other *os.File) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	own, other = os.NewFile(uintptr(pair[0]), "own"), os.NewFile(uintptr(pair[1]), "other")
	t.Cleanup(func() { _, _ = own.Close(), other.Close() })
	return own, other
}

// TestLifetimes kills the parent of each kind of helper.
func TestLifetimes(t *testing.T) {
	for i, want := range []string{
		"[test-attached] [GOMAXPROCS=1]\n",
		"[test-detached] [GOMAXPROCS=2]\n",
		"[/proc/self/exe test-scoped] [MEZZO_SIDECAR=1 GOMAXPROCS=1]\n",
	} {
		own, other := socketPair(t)
		p, err := parent.Start(Options{Args: []string{strconv.Itoa(i)}, Env: []string{"SECRET=1"}, Files: []*os.File{other}})
		if err != nil {
			t.Fatal(err)
		}
		other.Close()
		lines := bufio.NewReader(own)
		if got, err := lines.ReadString('\n'); got != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
		p.Kill()
		p.Stop(0)
		fmt.Fprintln(own, "ping")
		if answer, _ := lines.ReadString('\n'); (answer == "ping\n") != (children[i].Lifetime != Attached) {
			t.Errorf("after its parent's death, %s answers %q", children[i].Name, answer)
		}
	}
}

func TestFailedPlaceLeavesNoProcess(t *testing.T) {
	_, other := socketPair(t)
	pid, refused := 0, errors.New("refused")
	_, err := children[1].Start(Options{Files: []*os.File{other}, Place: func(p int) error { pid = p; return refused }})
	if left := syscall.Kill(pid, 0); !errors.Is(err, refused) || !errors.Is(left, syscall.ESRCH) {
		t.Errorf("got %v, and %v for a signal", err, left)
	}
}

func TestStopKillsAfterGrace(t *testing.T) {
	_, other := socketPair(t)
	p, err := children[0].Start(Options{Files: []*os.File{other}})
	if err != nil {
		t.Fatal(err)
	}
	if state := p.Stop(time.Millisecond); state.Exited() {
		t.Errorf("got %v, want a kill", state)
	}
}
