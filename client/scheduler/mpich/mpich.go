// Package mpich runs an MPI program with the mpiexec of MPICH. With its manual launcher,
// mpiexec starts nothing on other hosts: it prints one command for each host. A framework
// runs these commands as its tasks, and each task connects back to mpiexec.
//
// Source: MPICH's hydra, `mpiexec.hydra -launcher manual`.
package mpich

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"sync"

	"mezzo/api/errs"
)

// Config describes one run of an MPI program.
type Config struct {
	Mpiexec string   // path of mpiexec; if empty, mpiexec.hydra is looked up in PATH
	Ranks   []int    // number of ranks (MPI processes) on each host; at least 1
	Address string   // where the hosts reach this machine; if empty, this machine's host name
	WorkDir string   // working directory of the ranks; if empty, that of this process
	Program []string // the program, as a path on the hosts, and its arguments

	// Stdout and Stderr receive the output of all ranks; nil discards it. The ranks have an
	// empty stdin.
	Stdout, Stderr io.Writer
}

// Job is a running mpiexec.
type Job struct {
	// Commands has one shell command for each host, in the order of Config.Ranks. Each
	// command ends when the job ends.
	Commands []string

	cmd          *exec.Cmd
	outputCopier sync.WaitGroup // done once all output of mpiexec was read
	copyErr      error          // why some output did not reach Config.Stdout; nil if all did
}

// maxLine limits the length of each line that mpiexec prints before the ranks start.
const maxLine = 64 << 10

// Start starts mpiexec, and returns once it has printed the commands for all hosts. When
// ctx ends, mpiexec is killed, and the ranks end with it.
//
// Errors: errs.NotFound if mpiexec is not installed, errs.Invalid if cfg is not valid,
// errs.Unavailable if mpiexec exits early or prints something unexpected.
func Start(ctx context.Context, cfg Config) (*Job, error) {
	args, err := cfg.arguments()
	if err != nil {
		return nil, err
	}
	name := cfg.Mpiexec
	if name == "" {
		name = "mpiexec.hydra"
	}
	path, err := exec.LookPath(name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w (Debian: apt install mpich)", name, err, errs.NotFound)
	}
	j := &Job{cmd: exec.CommandContext(ctx, path, args...)}
	j.cmd.Stderr = cfg.Stderr
	out, err := j.cmd.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("start mpiexec: %w", err)
	}
	if err := j.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start mpiexec: %w", err)
	}
	r := bufio.NewReaderSize(out, maxLine)
	if j.Commands, err = readCommands(r); err == nil && len(j.Commands) != len(cfg.Ranks) {
		err = fmt.Errorf("%d commands for %d hosts: %w", len(j.Commands), len(cfg.Ranks), errs.Unavailable)
	}
	if err != nil {
		_ = j.cmd.Process.Kill()
		_, _ = io.Copy(io.Discard, r)
		return nil, errors.Join(fmt.Errorf("mpiexec: %w", err), j.cmd.Wait())
	}
	stdout := cfg.Stdout
	if stdout == nil {
		stdout = io.Discard
	}
	j.outputCopier.Go(func() {
		if _, j.copyErr = io.Copy(stdout, r); j.copyErr != nil {
			_, _ = io.Copy(io.Discard, r) // mpiexec would block on a full pipe
		}
	})
	return j, nil
}

// Wait waits until mpiexec exits and returns its exit code, which is that of the program.
// Call it exactly once.
//
// Errors: mpiexec was killed, or its output could not be written to Config.Stdout.
func (j *Job) Wait() (code int, err error) {
	j.outputCopier.Wait()
	err = j.cmd.Wait()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Exited() {
		err = nil // a non-zero exit code is a result; death by a signal remains an error
	}
	if err != nil {
		return 0, fmt.Errorf("mpiexec: %w", err)
	}
	return j.cmd.ProcessState.ExitCode(), j.copyErr
}

// CommandFor returns one shell command for all hosts. index is a shell word for a host's index in Config.Ranks, such as "$RANK".
//
// Errors: errs.Unsupported if the Commands differ in more than that index.
func (j *Job) CommandFor(index string) (string, error) {
	const option = " --proxy-id "
	common := strings.TrimSuffix(j.Commands[0], option+"0")
	for i, command := range j.Commands {
		if command != common+option+strconv.Itoa(i) {
			return "", fmt.Errorf("mpiexec: unexpected command %q for host %d; use MPICH 4: %w", command, i, errs.Unsupported)
		}
	}
	return common + option + index, nil
}

// arguments returns the arguments for mpiexec.
//
// Errors: errs.Invalid.
func (c *Config) arguments() ([]string, error) {
	if len(c.Ranks) == 0 || len(c.Program) == 0 {
		return nil, fmt.Errorf("an MPI job needs Ranks and a Program: %w", errs.Invalid)
	}
	total, hosts := 0, make([]string, len(c.Ranks))
	for i, n := range c.Ranks {
		if n < 1 {
			return nil, fmt.Errorf("host %d has %d ranks, it needs at least 1: %w", i, n, errs.Invalid)
		}
		total += n
		hosts[i] = fmt.Sprintf("host-%d:%d", i, n) // only a label: mpiexec connects to no host
	}
	args := []string{"-launcher", "manual", "-disable-hostname-propagation", "-hosts", strings.Join(hosts, ","), "-n", strconv.Itoa(total)}
	if c.Address != "" {
		args = append(args, "-localhost", c.Address)
	}
	if c.WorkDir != "" {
		args = append(args, "-wdir", c.WorkDir)
	}
	if strings.HasPrefix(c.Program[0], "-") {
		return nil, fmt.Errorf("program %q must not begin with \"-\": %w", c.Program[0], errs.Invalid)
	}
	return append(args, c.Program...), nil
}

// For each host, mpiexec prints launchLine followed by a command. Then it prints lastLine.
const (
	launchLine = "HYDRA_LAUNCH: "
	lastLine   = "HYDRA_LAUNCH_END"
)

// readCommands reads the commands that mpiexec prints first.
//
// Errors: errs.Unavailable.
func readCommands(r *bufio.Reader) (commands []string, err error) {
	for {
		line, err := r.ReadSlice('\n')
		text := strings.TrimSpace(string(line))
		if command, ok := strings.CutPrefix(text, launchLine); ok && err == nil {
			commands = append(commands, command)
			continue
		}
		switch {
		case err != nil:
			return nil, fmt.Errorf("incomplete list of commands; the last line was %q: %w: %w", text, err, errs.Unavailable)
		case text == lastLine:
			return commands, nil
		default:
			return nil, fmt.Errorf("unexpected output %q: %w", text, errs.Unavailable)
		}
	}
}
