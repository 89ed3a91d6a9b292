package quiesce

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"mezzo/isolator/freezer"
)

// ThawerName is the program name that makes this program a thawer.
const ThawerName = "mezzo-thawer"

const (
	// grace lets the agent thaw first.
	grace = 500 * time.Millisecond
	// startTimeout limits the start of a thawer, and its last work.
	startTimeout = 30 * time.Second
)

// watch is what a thawer reads from its stdin.
type watch struct {
	Cgroups []freezer.Cgroup
	After   time.Duration
}

// init turns this process into a thawer if Begin has started it as one; it then does not return.
func init() {
	if len(os.Args) == 1 && os.Args[0] == ThawerName {
		runThawer()
		os.Exit(0)
	}
}

func runThawer() {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0) // only a hint
	var w watch
	if json.NewDecoder(os.Stdin).Decode(&w) != nil {
		return
	}
	closed := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(closed)
	}()
	_, _ = os.Stdout.Write([]byte{'\n'}) // if the agent is gone, stdin ends
	// The thawer keeps thawing after the limit, because a suspended agent may freeze the containers only later.
	for wait := w.After; ; wait = grace {
		select {
		case <-time.After(wait):
			resumeAll(w.Cgroups)
		case <-closed:
			resumeAll(w.Cgroups)
			return
		}
	}
}

// thawer is the agent's end of that process.
type thawer struct {
	cmd   *exec.Cmd
	stdin io.WriteCloser
}

// startThawer returns a thawer that is ready.
func startThawer(ctx context.Context, cfg Config) (*thawer, error) {
	cmd := exec.Command("/proc/self/exe") // still this release after an upgrade has replaced the file
	cmd.Args, cmd.Env = []string{ThawerName}, []string{"GOMAXPROCS=1"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // a signal for the agent's process group must not reach it
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	err := errors.Join(inErr, outErr)
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	t := &thawer{cmd, stdin}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	keep := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	if cfg.Place != nil {
		err = cfg.Place(cmd.Process.Pid)
	}
	if err == nil {
		err = json.NewEncoder(stdin).Encode(watch{cfg.Cgroups, cfg.Limit + grace})
	}
	if err == nil {
		_, err = stdout.Read(make([]byte, 1))
	}
	if !keep() {
		err = context.Cause(ctx)
	}
	if err != nil {
		t.stop(true)
		return nil, err
	}
	return t, nil
}

// stop ends the process. Unless the containers are thawed, the process first tries that itself.
func (t *thawer) stop(thawed bool) {
	if thawed {
		_ = t.cmd.Process.Kill() // fails only if it has exited
	}
	_ = t.stdin.Close()
	late := time.AfterFunc(startTimeout, func() { _ = t.cmd.Process.Kill() })
	defer late.Stop()
	_ = t.cmd.Wait() // it has no result
}
