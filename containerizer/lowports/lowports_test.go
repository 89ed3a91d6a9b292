package lowports

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
)

// Goal: users of containers can listen on low ports, and nobody else can.
// Method: this program listens, as such a user and as another.

const listener = "TEST_LISTEN"

func TestMain(m *testing.M) {
	if where := os.Getenv(listener); where != "" {
		_, err := net.Listen("tcp", where)
		if err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func TestPermit(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root")
	}
	const first, last = 0x7ffe0000, 0x7ffe000f // nobody's
	t.Cleanup(func() { withdraw(t, first, last) })
	for range 2 { // repeatable
		if err := Permit(first, last); err != nil {
			t.Fatal(err)
		}
	}
	for _, row := range []struct {
		user uint32
		port string
		may  bool
	}{
		{first, "1007", true}, {last, "1007", true}, {first - 1, "1007", false}, {last + 1, "1007", false},
		{first, "5050", false}, {first, "5051", false},
	} {
		for _, where := range []string{"127.0.0.1:" + row.port, "[::1]:" + row.port} {
			c := exec.Command("/proc/self/exe")
			c.Env = []string{listener + "=" + where}
			c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: row.user, Gid: row.user}}
			if out, err := c.CombinedOutput(); (err == nil) != row.may {
				t.Errorf("user %x listens on %s: %v, %s", row.user, where, err, out)
			}
		}
	}
}

// withdraw detaches what Permit has attached.
func withdraw(t *testing.T, first, last uint32) {
	root, err := openRoot()
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	for _, call := range calls {
		p, err := program(call, first, last)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		all, err := link.QueryPrograms(link.QueryOptions{Target: int(root.Fd()), Attach: call})
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range all.Programs {
			other, err := ebpf.NewProgramFromID(a.ID)
			if err != nil {
				continue // it was detached meanwhile
			}
			defer other.Close()
			if !same(t, other, p) {
				continue
			}
			if err := link.RawDetachProgram(link.RawDetachProgramOptions{Target: int(root.Fd()), Program: other, Attach: call}); err != nil {
				t.Error(err)
			}
		}
	}
}

func same(t *testing.T, a, b *ebpf.Program) bool {
	t.Helper()
	one, err := a.Info()
	if err != nil {
		t.Fatal(err)
	}
	two, err := b.Info()
	if err != nil {
		t.Fatal(err)
	}
	return one.Tag == two.Tag
}
