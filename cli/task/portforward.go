package task

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
	"mezzo/internal/tasktool"
)

const portForwardLong = `Listen on ports of this machine, and forward each TCP connection to a port of a running
task, until Ctrl-C. The task need not publish the port, and may listen only on localhost.

8080:80 forwards the local port 8080 to port 80, and :80 picks a free local port.
All users of this machine can connect.

It needs the same permission as mezzo exec. It goes through the master if this machine
can't reach the agent. If the task is replaced, as in an update of a service, open
connections break, and new ones go to its successor.

TASK is an ID, the beginning of an ID, a name, or a service, as for mezzo exec.`

// forwardedPort is one local port of `mezzo port-forward`, and an element of its JSON.
type forwardedPort struct {
	Local string `json:"local"` // "ip:port"
	Port  uint16 `json:"port"`  // of the task
}

// PortForwardCommand returns `mezzo port-forward`.
func PortForwardCommand(d cmdutil.Deps) *cobra.Command {
	var address string
	cmd := &cobra.Command{
		Use:   "port-forward TASK [LOCAL:]PORT...",
		Short: "Forward local ports to a running task",
		Long:  portForwardLong,
		Example: `  mezzo port-forward db 5432
  mezzo port-forward web.2 8080:80 :443`,
		Args:              cmdutil.ArgCount("TASK or PORT", 2, math.MaxInt),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, resolve.TaskIDs(false /* includeEnded */)),
	}
	cmd.Flags().StringVar(&address, "address", "127.0.0.1", "`IP` address to listen on; with 0.0.0.0, other machines can connect too")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		ip, err := netip.ParseAddr(address)
		if err != nil {
			return failure.Invalid.Errorf("--address %q: want an IP address, such as 127.0.0.1", address)
		}
		f := &portForwarder{d: d, op: op, ref: args[0], accepted: make(chan acceptedConn)}
		var ports []forwardedPort
		for _, arg := range args[1:] {
			local, port, err := parsePorts(arg)
			if err != nil {
				return err
			}
			l, err := liveness.Listen(ctx, netip.AddrPortFrom(ip, local).String())
			if err != nil {
				return fmt.Errorf("%w; choose another local port, or a free one with :%d", err, port)
			}
			defer l.Close()
			go f.accept(ctx, l.(*net.TCPListener), port)
			ports = append(ports, forwardedPort{Local: l.Addr().String(), Port: port})
			f.ports = append(f.ports, strconv.Itoa(int(port)))
		}
		f.announce = func() error {
			if o.JSON() {
				return op.PrintAny(ports)
			}
			for _, p := range ports {
				fmt.Fprintf(d.Stdout, "%s -> %s:%d\n", p.Local, output.OneLine(f.task.ID), p.Port)
			}
			return nil
		}
		return output.Untrusted(f.run(ctx))
	})
}

// parsePorts parses [LOCAL:]PORT. An empty LOCAL is 0.
func parsePorts(arg string) (local, port uint16, err error) {
	first, second, found := strings.Cut(arg, ":")
	if !found {
		second = first
	}
	l, localErr := strconv.ParseUint("0"+first, 10, 16)
	p, portErr := strconv.ParseUint(second, 10, 16)
	if localErr != nil || portErr != nil || p == 0 {
		return 0, 0, failure.Invalid.Errorf("%q is not a TCP port: want PORT, LOCAL:PORT or :PORT, such as 8080:80", arg)
	}
	return uint16(l), uint16(p), nil
}

// acceptedConn is a local connection that waits to be forwarded to a port of the task.
type acceptedConn struct {
	conn *net.TCPConn
	port uint16
}

// portForwarder is the state of one `mezzo port-forward`.
type portForwarder struct {
	d        cmdutil.Deps
	op       *cmdutil.Operator
	ref      string            // the task, as the user named it
	ports    []string          // those of the task
	accepted chan acceptedConn // connections wait here while there is no session
	announce func() error      // prints the ports, when the first session has started

	task     *views.Task // of the latest session
	lastUsed time.Time   // when the latest session ended; zero if none has started
}

func (f *portForwarder) accept(ctx context.Context, l *net.TCPListener, port uint16) {
	for {
		conn, err := l.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // such as too many open files
			_ = pause.For(ctx, time.Second)
			continue
		}
		select {
		case f.accepted <- acceptedConn{conn, port}:
		case <-ctx.Done():
			conn.Close()
		}
	}
}

// run forwards connections through one session after the other. It gives up if it has had none for liveness.StallTimeout.
func (f *portForwarder) run(ctx context.Context) error {
	retry := liveness.NewRetry(backoff.Cluster)
	notice := cmdutil.Reminder{Print: f.op.Progress}
	for {
		start := time.Now()
		err := f.session(ctx)
		refusal, refused := errors.AsType[*client.Error](err)
		if ctx.Err() != nil || time.Since(f.lastUsed) > liveness.StallTimeout || refused && refusal.Status == http.StatusForbidden {
			return err
		}
		if time.Since(start) > liveness.CallTimeout {
			retry.Reset()
		}
		notice.Remind("%v; connecting again", output.Untrusted(err))
		if err := pause.For(ctx, retry.Next()); err != nil {
			return err
		}
	}
}

// session finds the task, and forwards connections until the program in it ends. It never returns nil.
func (f *portForwarder) session(ctx context.Context) error {
	task, tool, err := newToolRun(ctx, f.d, f.op, f.ref, "", tasktool.ForwardVerb)
	if err != nil {
		return err
	}
	if f.task != nil && !succeeds(task, f.task) {
		return failure.Conflict.Errorf("%s now means the unrelated task %s; run the command again to forward to that", f.ref, task.ID)
	}
	f.task = task
	tool.setenv(tasktool.ForwardedPorts, strings.Join(f.ports, ","))
	return tool.run(ctx, func(stdout io.Reader, stdin io.Writer) error {
		fromTool := &watchedReader{Reader: stdout, begun: make(chan struct{}), ended: make(chan struct{})}
		forwarder, err := tasktool.NewForwarder(ctx, fromTool, stdin)
		if err != nil {
			return errToolEnded
		}
		defer forwarder.Close()
		select {
		case <-fromTool.begun:
		case <-fromTool.ended:
			return errToolEnded
		}
		defer func() { f.lastUsed = time.Now() }()
		if !f.lastUsed.IsZero() {
			f.op.Progress("forwarding to %s", output.OneLine(task.ID))
		} else if err := f.announce(); err != nil {
			return err
		}
		return f.forward(ctx, forwarder, fromTool.ended)
	})
}

// succeeds reports whether a task may get the connections that were meant for an earlier one. Another tenant can launch a
// task with the same name. And once shop/db is down, "db" may mean blog/db, which has the same framework.
func succeeds(task, earlier *views.Task) bool {
	return task.Framework == earlier.Framework && task.Name == earlier.Name
}

func (f *portForwarder) forward(ctx context.Context, forwarder *tasktool.Forwarder, ended <-chan struct{}) error {
	var printing sync.Mutex
	for {
		select {
		case a := <-f.accepted:
			go func() {
				err := forwarder.Forward(ctx, a.conn, a.port)
				if err != nil && ctx.Err() == nil && !errors.As(err, new(*net.OpError)) { // a local client may hang up at any time
					printing.Lock()
					defer printing.Unlock()
					f.op.Progress("port %d: %v", a.port, output.Untrusted(err))
				}
			}()
		case <-ended:
			return errToolEnded
		case <-ctx.Done():
			return errToolEnded
		}
	}
}

// watchedReader closes begun at its first byte, and ended at its first error.
type watchedReader struct {
	io.Reader
	begun, ended chan struct{}
	begin, end   sync.Once
}

func (r *watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if n > 0 {
		r.begin.Do(func() { close(r.begun) })
	}
	if err != nil {
		r.end.Do(func() { close(r.ended) })
	}
	return n, err
}
