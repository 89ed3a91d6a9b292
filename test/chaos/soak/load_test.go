package soak

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"time"

	"mezzo/test/harness/netns"
)

// operation is something that users do. Any goroutine may run it. n is unique within the run.
type operation struct {
	name   string
	weight int // how often it is chosen, relative to the others
	run    func(s *soak, n int) error
}

var operations = []operation{
	{"gang", 1, (*soak).gang},
	{"hog of disk", 1, (*soak).diskHog},
	{"hog of CPU, memory, processes and logs", 1, (*soak).hog},
	{"task", 4, func(s *soak, n int) error { return s.task(n, 0) }},
	{"failing task", 1, func(s *soak, n int) error { return s.task(n, 3) }},
	{"task with a network", 2, func(s *soak, n int) error { return s.task(n, 0, fmt.Sprint("--network=mezzo/net-", n)) }},
	{"job", 1, func(s *soak, _ int) error { return s.expect(0, "reported", "queue", "run", "shop/report") }},
	{"exec that writes to the volume", 4, (*soak).writeEntry},
	{"logs", 2, func(s *soak, _ int) error { return s.expect(0, "still here", "logs", "--tail=5", "shop/witness") }},
	{"logs that lose their reader", 2, (*soak).followLogs},
	{"ps", 1, func(s *soak, _ int) error {
		p := s.SpawnMezzo("ps", "-a")
		p.Wait()
		if strings.Contains(p.Output(), "this may be incomplete") { // an agent is busy or restarts
			return outcome(p, 1, "witness")
		}
		return outcome(p, 0, "witness")
	}},
	{"visits with HTTPS", 4, (*soak).visit},
	{"watches", 6, (*soak).watch},
}

// nextOperation returns each operation once, so that a short run has them all, and then random ones.
func (s *soak) nextOperation() operation {
	s.chosen++
	if s.chosen <= len(operations) {
		return operations[s.chosen-1]
	}
	var lots []operation
	for _, o := range operations {
		for range o.weight {
			lots = append(lots, o)
		}
	}
	return lots[s.random.IntN(len(lots))]
}

// expect runs `mezzo args…`, and returns an error unless it exits with code and prints text.
func (s *soak) expect(code int, text string, args ...string) error {
	return outcome(s.SpawnMezzo(args...), code, text)
}

func outcome(p *netns.Process, code int, text string) error {
	if got := p.Wait(); got != code || !strings.Contains(p.Output(), text) {
		return fmt.Errorf("want the exit code %d and %q, got %d and:\n%s", code, text, got, p.Output())
	}
	return nil
}

// task runs a short task that prints a line and exits with code.
func (s *soak) task(n, code int, flags ...string) error {
	args := append([]string{"run", fmt.Sprint("--name=batch-", n), "--image=" + s.image}, flags...)
	args = append(args, "--", "sh", "-c", fmt.Sprintf("echo result $((2*%d)); exit %d", n, code))
	return s.expect(code, fmt.Sprint("result ", 2*n), args...)
}

// gang runs two ranks on two agents. Rank 0 ends only after rank 1 has reached it by its name.
func (s *soak) gang(n int) error {
	const script = `if test $MEZZO_RANK = 0; then echo met $(timeout 60 nc -l -p 99 -e echo hello && echo once); exit; fi
for try in $(seq 120); do test "$(nc -w 5 ${MEZZO_PEERS%%,*} 99 </dev/null)" = hello && exit; sleep 0.5; done; exit 1`
	return s.expect(0, "met once", "run", fmt.Sprint("--name=gang-", n), "--gang=2", "--per-agent=1", "--image="+s.image,
		"--", "sh", "-c", script)
}

// diskHog writes more than its size, and waits until its agent kills it for that.
func (s *soak) diskHog(n int) error {
	return s.expect(128+int(syscall.SIGKILL), "Disk limit exceeded", "run", fmt.Sprint("--name=hog-", n), "--disk=8", "--image="+s.image,
		"--", "sh", "-c", "head -c 20000000 /dev/zero >/tmp/file; sleep 90")
}

// hog fills 64 MiB of memory, floods its log, spins for three seconds, and leaves 100 processes for its agent to remove.
func (s *soak) hog(n int) error {
	const script = `for i in $(seq 100); do sleep 66666666 & done
dd if=/dev/zero of=/dev/null bs=64M count=1; seq 50000; timeout 3 sh -c 'while :; do :; done'; exit 5`
	return s.expect(5, "", "run", fmt.Sprint("--name=hog-", n), "--mem=128", "--image="+s.image, "--", "sh", "-c", script)
}

// writeEntry appends n to the file in the volume. After a success, the entry must never be lost.
func (s *soak) writeEntry(n int) error {
	script := fmt.Sprintf("echo %d >>/data/entries; sync /data/entries /data; echo saved", n)
	if err := s.expect(0, "saved", "exec", "shop/ledger", "--", "sh", "-ec", script); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries = append(s.entries, n)
	return nil
}

// followLogs kills a `mezzo logs --follow` as soon as it has printed the last line of a burst.
func (s *soak) followLogs(int) error {
	p := s.SpawnMezzo("logs", "--follow", "--tail=5", "shop/witness")
	const last = "still here"
	for deadline := time.Now().Add(time.Minute); !p.Ended() && time.Now().Before(deadline); <-time.After(100 * time.Millisecond) {
		if strings.Contains(p.Stdout.String(), last) {
			break
		}
	}
	p.Signal(syscall.SIGKILL)
	return outcome(p, -1, last)
}

// watch does what open web pages and monitors do. It reads the first line of each answer, and then
// hangs up. Followers redirect or relay these requests.
func (s *soak) watch(n int) (err error) {
	for _, path := range []string{
		"/views/watch?get=overview&get=attention&get=tasks", fmt.Sprint("/views/watch?get=search?q=batch-", n),
		"/services/events", "/services/metrics", "/views/tasks?archive=true", "/state",
	} {
		err = errors.Join(err, s.get(20*time.Second, "https://"+s.Masters[n%len(s.Masters)].IP+":5050"+path, func(r io.Reader) error {
			_, _, err := bufio.NewReader(r).ReadLine()
			return err
		}))
	}
	return err
}

// get sends a GET with the test's login, and passes the body of a successful answer to read.
func (s *soak) get(timeout time.Duration, url string, read func(io.Reader) error) error {
	return get(s.t.Context(), s.http, timeout, url, read)
}

// get is like soak.get, for any login.
func get(ctx context.Context, login *http.Client, timeout time.Duration, url string, read func(io.Reader) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Close = true // an idle connection would count as a descriptor of the daemon
	resp, err := login.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	return read(resp.Body)
}
