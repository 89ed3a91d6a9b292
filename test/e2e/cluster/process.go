package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"
)

// Command describes a process to start on a node.
type Command struct {
	Args []string
	Env  []string // NAME=VALUE, added to the node's environment
	Dir  string   // empty for root's home
	// Stdin, Stdout and Stderr may be nil. Stdout and Stderr are written concurrently.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
}

// Process is a command that was started on a node, in a new process group.
type Process struct {
	PID int

	node *Node
	done chan struct{} // closed when code and err are set
	code int
	err  error
}

// Start starts a command on the node and returns once its process ID is known. If ctx is done
// before the command exits, its process group is killed.
func (n *Node) Start(ctx context.Context, c Command) (*Process, error) {
	client, err := n.client(ctx)
	if err != nil {
		return nil, err
	}
	// Keep the SSH calls below from blocking forever once ctx is done.
	started := make(chan struct{})
	defer close(started)
	stop := context.AfterFunc(ctx, func() { n.closeIfStuck(client, started) })
	defer stop()
	session, err := client.NewSession()
	if ctx.Err() != nil {
		err = ctx.Err() // more informative than the error of the closed connection
	}
	if err != nil {
		return nil, fmt.Errorf("ssh session on %s: %w", n.Name, err)
	}
	// SSH does not report process IDs, so the remote shell prints its own as the first line.
	pid := &pidLine{found: make(chan int, 1), rest: c.Stdout}
	session.Stdin = c.Stdin
	session.Stdout = pid
	session.Stderr = c.Stderr
	if err := session.Start(c.line()); err != nil {
		session.Close()
		return nil, fmt.Errorf("start %s on %s: %w", strings.Join(c.Args, " "), n.Name, err)
	}
	p := &Process{node: n, done: make(chan struct{})}
	go func() {
		defer session.Close()
		p.code, p.err = exitCode(session.Wait())
		close(p.done)
	}()
	select {
	case p.PID = <-pid.found:
	case <-p.done:
		select {
		case p.PID = <-pid.found: // the command started and has already exited
		default:
			return nil, fmt.Errorf("start %s on %s: no pid seen: code %d, %w", strings.Join(c.Args, " "), n.Name, p.code, p.err)
		}
	case <-ctx.Done():
		session.Close()
		return nil, ctx.Err()
	}
	go p.killOnCancel(ctx, session)
	return p, nil
}

// closeIfStuck runs when the context of a Start call is done. It gives that call some time to
// return, which closes the started channel, and otherwise closes the SSH connection. SSH calls take
// no context, so this is the only way to unblock them if the node is frozen.
func (n *Node) closeIfStuck(client *ssh.Client, started <-chan struct{}) {
	grace := time.NewTimer(n.cluster.ScaleTimeout(10 * time.Second))
	defer grace.Stop()
	select {
	case <-started:
	case <-grace.C:
		client.Close()
	}
}

// line returns the command for the login shell. The shell prints its process ID, which
// is also that of the process group, and then execs the command.
func (c Command) line() string {
	var b strings.Builder
	b.WriteString("echo $$; ")
	if c.Dir != "" {
		b.WriteString("cd " + Quote(c.Dir) + " && ")
	}
	b.WriteString("exec ")
	if len(c.Env) > 0 {
		b.WriteString("env " + Quote(c.Env...) + " ")
	}
	b.WriteString(Quote(c.Args...))
	return b.String()
}

// Done returns a channel that is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Wait waits until the process and all others that write to its output have ended. It
// returns the exit code, or 128 plus the signal number if a signal killed the process.
func (p *Process) Wait() (int, error) {
	<-p.done
	return p.code, p.err
}

// Signal sends a signal, such as "TERM", to the process, but not to its group.
func (p *Process) Signal(ctx context.Context, name string) error {
	_, err := p.node.Output(ctx, "kill", "-s", name, strconv.Itoa(p.PID))
	return err
}

// Kill kills the process group and waits until the process has ended. It is not an error if the
// process had ended before.
func (p *Process) Kill(ctx context.Context) error {
	select {
	case <-p.done:
		return nil
	default:
	}
	if _, err := p.node.Run(ctx, "kill", "-KILL", "--", "-"+strconv.Itoa(p.PID)); err != nil {
		return err
	}
	select {
	case <-p.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// killOnCancel kills the process group when ctx is done. If that fails, it closes the session.
func (p *Process) killOnCancel(ctx context.Context, session *ssh.Session) {
	select {
	case <-p.done:
		return
	case <-ctx.Done():
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.node.cluster.ScaleTimeout(10*time.Second))
	defer cancel()
	if p.Kill(ctx) != nil {
		session.Close()
	}
}

// exitCode converts the result of ssh.Session.Wait to an exit code. Other errors are passed on.
func exitCode(err error) (int, error) {
	var exit *ssh.ExitError
	if errors.As(err, &exit) {
		return exit.ExitStatus(), nil
	}
	return 0, err
}

// pidLine is the io.Writer for a command's stdout. It parses the first line, which is the process
// ID (see Command.line), and forwards everything after it to rest.
type pidLine struct {
	found chan int // gets the pid once
	rest  io.Writer

	mu   sync.Mutex
	head []byte // the part of the first line received so far
	seen bool   // whether the first line has been parsed
}

func (l *pidLine) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := len(b)
	if !l.seen {
		l.head = append(l.head, b...)
		line, rest, ok := bytes.Cut(l.head, []byte("\n"))
		if !ok {
			return n, nil
		}
		pid, err := strconv.Atoi(string(line))
		if err != nil {
			return 0, fmt.Errorf("not a pid: %q", line)
		}
		l.seen, l.head, b = true, nil, rest
		l.found <- pid
	}
	if l.rest == nil || len(b) == 0 {
		return n, nil
	}
	if _, err := l.rest.Write(b); err != nil {
		return 0, err
	}
	return n, nil
}
