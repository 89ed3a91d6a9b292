package replog

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	api "mezzo/api/wire/replog"
	"mezzo/internal/testenv"
)

var killsFlag = flag.Int("kills", 12, "how many times TestKill kills or pauses replicas")

// TestMain runs the tests or, if MEZZO_TEST_REPLICA is set, acts as a replica process for TestKill.
func TestMain(m *testing.M) {
	if line := os.Getenv("MEZZO_TEST_REPLICA"); line != "" {
		runReplica(strings.Fields(line))
	}
	os.Exit(m.Run())
}

// runReplica runs a replica until the process is killed. Whenever the replica leads, it appends
// entries and prints the position and data of each acknowledged one.
func runReplica(args []string) {
	dir := args[0]
	addr := args[1]
	peers := strings.Split(args[2], ",")
	fatal := func(err error) { fmt.Fprintln(os.Stderr, err); os.Exit(3) }
	l, err := Open(Config{Dir: dir, Addr: addr, Peers: peers, Bootstrap: true, SegmentBytes: 64 << 10},
		Deps{Log: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})), Fatal: fatal})
	if err != nil {
		fatal(err)
	}
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		fatal(err)
	}
	s := grpc.NewServer(grpc.MaxRecvMsgSize(api.MaxMessageBytes))
	api.RegisterReplicaServer(s, l.Server())
	go func() { fatal(s.Serve(listener)) }()
	for term := 0; ; term++ {
		w, err := l.Elect(context.Background())
		if err != nil {
			fatal(err)
		}
		var writers sync.WaitGroup
		for writer := range 8 {
			writers.Go(func() {
				for k := 0; ; k++ {
					// The text is unique across processes, and padded to a varying length.
					text := fmt.Sprintf("%d.%d.%d.%d%s", os.Getpid(), term, writer, k, strings.Repeat("x", k*37%500))
					p, err := w.AppendWait(context.Background(), []byte(text))
					if err != nil {
						return
					}
					fmt.Printf("%d %s\n", p, text) // a single write, so that lines don't interleave
					// Regularly truncate all but the last 100 positions, so that segments are recycled.
					// The min keeps the result from dropping below 1, the first position of a log.
					if k%10 == 9 && writer == 0 {
						_ = w.Truncate(context.Background(), p-min(p-1, 100), func(error) {})
					}
				}
			})
		}
		writers.Wait()
	}
}

// replicaProcess is a child process that executes runReplica.
type replicaProcess struct {
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has exited and its output has been read
}

// TestKill checks that every acknowledged entry ends up at its position on every replica. Three
// replica processes append while the test randomly kills, pauses and restarts them. At the end, it
// compares the acknowledgements that they printed with the contents of their disks.
func TestKill(t *testing.T) {
	testenv.Costly(t)
	rng := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 1))
	addrs := freeAddrs(3)
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	var mu sync.Mutex
	acked := map[uint64]string{} // data of the acknowledged entries, by position; guarded by mu
	var readers sync.WaitGroup
	// start runs replica i in a child process, and collects its acknowledgements in acked.
	start := func(i int) *replicaProcess {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), fmt.Sprintf("MEZZO_TEST_REPLICA=%s %s %s", dirs[i], addrs[i], strings.Join(addrs, ",")))
		cmd.Stderr = os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		v := &replicaProcess{cmd: cmd, done: make(chan struct{})}
		readers.Go(func() {
			defer close(v.done)
			lines := bufio.NewScanner(out)
			for lines.Scan() {
				var p uint64
				var text string
				if n, _ := fmt.Sscan(lines.Text(), &p, &text); n == 2 {
					mu.Lock()
					if other, twice := acked[p]; twice {
						t.Errorf("position %d is acknowledged as %q and %q", p, other, text)
					}
					acked[p] = text
					mu.Unlock()
				}
			}
			_ = cmd.Wait() // it was killed
		})
		return v
	}
	kill := func(v *replicaProcess) {
		_ = v.cmd.Process.Kill()
		<-v.done
	}
	count := func() int {
		mu.Lock()
		defer mu.Unlock()
		return len(acked)
	}
	// awaitProgress waits until 20 more appends are acknowledged.
	awaitProgress := func(when string) {
		t.Helper()
		before := count()
		deadline := time.After(time.Minute)
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for count() < before+20 {
			select {
			case <-tick.C:
			case <-deadline:
				t.Fatalf("nothing is appended %s", when)
			}
		}
	}
	procs := []*replicaProcess{start(0), start(1), start(2)}
	for k := range *killsFlag {
		awaitProgress(fmt.Sprintf("before kill %d", k))
		// Pick a replica i and, independently, what happens.
		switch i := rng.IntN(3); rng.IntN(4) {
		case 0: // pause one replica
			_ = procs[i].cmd.Process.Signal(syscall.SIGSTOP)
			awaitProgress("while one replica is paused")
			_ = procs[i].cmd.Process.Signal(syscall.SIGCONT)
		case 1: // kill all replicas
			for i := range procs {
				kill(procs[i])
			}
			for i := range procs {
				procs[i] = start(i)
			}
		default: // kill one replica
			kill(procs[i])
			awaitProgress("while one replica is down")
			procs[i] = start(i)
		}
	}
	awaitProgress("at the end")
	for _, v := range procs {
		kill(v)
	}
	readers.Wait()

	// Reopen the three directories in this process. Each must contain every acknowledged entry that
	// was not truncated.
	e := &ensemble{t: t, addrs: addrs}
	for i := range 3 {
		e.nodes = append(e.nodes, &replica{dir: dirs[i], addr: addrs[i]})
		e.start(i)
		t.Cleanup(func() { e.stop(i) })
	}
	_, w := e.elect()
	end := appendAll(t, w, "last")
	for _, n := range e.nodes {
		stored := map[string]bool{}
		for _, line := range contents(t, n.log, end) {
			stored[line] = true
		}
		for p, text := range acked {
			if p >= n.log.Begin() && !stored[fmt.Sprint(p, " ", text)] {
				t.Fatalf("%s lacks %q, acknowledged at position %d", n.addr, text, p)
			}
		}
	}
	t.Logf("%d appends were acknowledged, log from %d to %d", len(acked), e.nodes[0].log.Begin(), end)
}
