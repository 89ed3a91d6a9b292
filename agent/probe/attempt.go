package probe

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/readable"
	"mezzo/internal/setns"
)

// This file runs one attempt of a task's check: an HTTP request, a TCP connection, or a command
// in the task's container. HTTP and TCP checks connect to the loopback address in the task's network
// namespace. Health and Check decide when attempts run and what their results mean.
//
// An attempt never takes longer than its context allows. It returns an outcome rather than an error,
// because a task's failure to respond is a valid result.
//
// Source: mesos checks/checker_process.cpp.

// Runner runs a command in the task's container. It returns the exit code and the tail of the
// output. Its error wraps ErrNotStarted if the agent is the reason why the command did not run.
type Runner func(ctx context.Context, c *v1.CommandInfo) (code int, output string, err error)

// ErrNotStarted marks a failure that says nothing about the task.
var ErrNotStarted = errors.New("the agent could not start the check")

// Target is the task that is checked.
type Target struct {
	Network string // the path of the task's network namespace; empty selects the agent's
	// ClusterRange has the addresses to which a check must not be redirected from the agent's namespace, where it
	// would reach the tasks of all tenants. It may be the zero value.
	ClusterRange netip.Prefix
	// NotOnHost is true if the task may not use the agent's network. Network may point there anyway once the container has ended.
	NotOnHost bool
	Run       Runner
}

// RunHealthCheck runs the health check h once. An HTTP check succeeds if the status code is among those
// listed in h or, if none are listed, from 200 to 399.
func RunHealthCheck(ctx context.Context, t Target, h *v1.HealthCheck) Outcome {
	switch h.GetType() {
	case v1.HealthCheck_COMMAND:
		return checkHealthCommand(ctx, t, h.GetCommand())
	case v1.HealthCheck_TCP:
		return checkTCP(ctx, t, h.GetTcp().GetProtocol(), h.GetTcp().GetPort())
	case v1.HealthCheck_HTTP:
		c := h.GetHttp()
		o := checkHTTP(ctx, t, c.GetProtocol(), c.GetScheme(), c.GetPort(), c.GetPath())
		if !o.Done { // no response arrived
			return o
		}
		o.OK = o.Code >= 200 && o.Code < 400
		if len(c.GetStatuses()) > 0 {
			o.OK = slices.Contains(c.GetStatuses(), uint32(o.Code))
		}
		if !o.OK {
			o.Why = fmt.Sprintf("it answers with %d %s", o.Code, http.StatusText(o.Code))
		}
		return o
	default:
		return Outcome{Why: fmt.Sprintf("health checks of type %s are not supported", h.GetType())}
	}
}

// RunCheck runs c once. Such a check only reports a result to the framework, so unlike in RunHealthCheck,
// any HTTP status code is OK.
func RunCheck(ctx context.Context, t Target, c *v1.CheckInfo) Outcome {
	switch c.GetType() {
	case v1.CheckInfo_COMMAND:
		return checkCommand(ctx, t, c.GetCommand().GetCommand())
	case v1.CheckInfo_TCP:
		return checkTCP(ctx, t, v1.NetworkInfo_IPv4, c.GetTcp().GetPort())
	case v1.CheckInfo_HTTP:
		return checkHTTP(ctx, t, v1.NetworkInfo_IPv4, "http", c.GetHttp().GetPort(), c.GetHttp().GetPath())
	default:
		return Outcome{Why: fmt.Sprintf("checks of type %s are not supported", c.GetType())}
	}
}

// checkCommand runs c in the task's container. The outcome is OK if the exit code is 0.
func checkCommand(ctx context.Context, t Target, c *v1.CommandInfo) Outcome {
	code, output, err := t.Run(ctx, c)
	switch {
	case err != nil:
		o := failure(ctx, err)
		o.Reason = reasons.Of(err)
		return o
	case code != 0:
		return Outcome{Done: true, Code: code, Why: fmt.Sprintf("its command exited with status %d", code), Output: output}
	}
	return Outcome{Done: true, OK: true}
}

// exitCodeReasons has the exit codes with which a shell says that it can't run a program.
var exitCodeReasons = map[int]reasons.Code{126: reasons.CommandNotExecutable, 127: reasons.CommandNotFound}

// orExitOne matches the end of the usual check, "curl -f URL || exit 1".
var orExitOne = regexp.MustCompile(`\|\| *exit +1\s*$`)

// checkHealthCommand is like checkCommand, and sets Outcome.Reason. A script that ends in "|| exit 1" would hide the shell's exit
// code, so it runs with "|| exit". That fails in the same cases.
func checkHealthCommand(ctx context.Context, t Target, c *v1.CommandInfo) Outcome {
	switch args := c.GetArguments(); {
	case c.GetShell() && orExitOne.MatchString(c.GetValue()):
		c = proto.CloneOf(c)
		c.Value = new(orExitOne.ReplaceAllString(c.GetValue(), "|| exit"))
	case len(args) == 3 && args[0] == "/bin/sh" && args[1] == "-c" && orExitOne.MatchString(args[2]):
		c = proto.CloneOf(c)
		c.Arguments[2] = orExitOne.ReplaceAllString(args[2], "|| exit")
	}
	o := checkCommand(ctx, t, c)
	o.Reason = cmp.Or(o.Reason, exitCodeReasons[o.Code])
	return o
}

// checkTCP connects to a port on the task's loopback address. The outcome is OK if the connection
// was established. It is Done either way, because a failure to connect is also a result of this
// check.
func checkTCP(ctx context.Context, t Target, p v1.NetworkInfo_Protocol, port uint32) Outcome {
	conn, err := dial(ctx, t, net.JoinHostPort(loopback(p), strconv.FormatUint(uint64(port), 10)))
	if err != nil {
		o := failure(ctx, err)
		o.Done = !o.Skipped
		return o
	}
	_ = conn.Close() // only establishing the connection matters
	return Outcome{Done: true, OK: true}
}

// maxRedirects limits the length of a redirect chain, as in Mesos.
const maxRedirects = 10

var errRedirects = errors.New("too many redirects")

// maxHeaderBytes limits the header of a response. The task writes it, and its short lines take 20 times their size in memory.
const maxHeaderBytes = 64 << 10

// maxErrorBytes limits the text of an error, which may quote that header.
const maxErrorBytes = 1000

// checkHTTP sends a GET request to the task's loopback address. Any response is OK, whatever its
// status code.
func checkHTTP(ctx context.Context, t Target, p v1.NetworkInfo_Protocol, scheme string, port uint32, path string) Outcome {
	if scheme == "" {
		scheme = "http"
	}
	addr := net.JoinHostPort(loopback(p), strconv.FormatUint(uint64(port), 10))
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+addr+path, nil)
	if err != nil {
		return Outcome{Why: err.Error()}
	}
	// The task chooses the port, the path and any redirects, so it could aim the check at the API of
	// `mezzo local`. That server identifies a caller by the local user that owns the connection, and
	// would give this request root's permissions. It does not do so for requests with a Via header
	// (see guard.User). Redirected requests keep the header.
	req.Header.Set("Via", "1.1 mezzo")
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, t, addr) },
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, // the task's certificate won't name the loopback address
		DisableKeepAlives: true,
		Proxy:             nil,

		MaxResponseHeaderBytes: maxHeaderBytes,
	}
	client := http.Client{Transport: transport, CheckRedirect: func(next *http.Request, via []*http.Request) error {
		next.Response = nil // or the chain keeps all its headers
		if len(via) >= maxRedirects {
			return errRedirects
		}
		return nil
	}}
	resp, err := client.Do(req)
	if err != nil {
		return httpFailure(ctx, err)
	}
	_ = resp.Body.Close() // only the status counts
	return Outcome{Done: true, OK: true, Code: resp.StatusCode}
}

// httpFailure is failure for a request that got no usable answer. Its error can quote the task's header or the target of a redirect,
// so Why gets only the kind of the error.
func httpFailure(ctx context.Context, err error) Outcome {
	o := failure(ctx, err)
	errno, isErrno := errors.AsType[syscall.Errno](err)
	switch {
	case o.Why == timedOut:
	case isErrno:
		o.Why = "its HTTP request failed: " + errno.Error()
	case errors.Is(err, errRedirects):
		o.Why, o.Output = "it answers with "+errRedirects.Error(), o.Why
	default:
		o.Why, o.Output = "its HTTP request got no valid answer", o.Why
	}
	return o
}

func loopback(p v1.NetworkInfo_Protocol) string {
	if p == v1.NetworkInfo_IPv6 {
		return "::1"
	}
	return "127.0.0.1"
}

const timedOut = "it did not answer in time"

// failure returns the outcome of an attempt that ended with err. It is Skipped if the agent could not start the attempt, or
// has run out of descriptors or memory.
func failure(ctx context.Context, err error) Outcome {
	agentFaults := []error{ErrNotStarted, syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM}
	switch {
	case slices.ContainsFunc(agentFaults, func(fault error) bool { return errors.Is(err, fault) }):
		return Outcome{Skipped: true, Why: err.Error()}
	case errors.Is(ctx.Err(), context.DeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return Outcome{Why: timedOut}
	}
	return Outcome{Why: readable.Cut(err.Error(), maxErrorBytes)}
}

// dialTimeout limits how long connecting may take, even if the attempt has no timeout.
const dialTimeout = time.Minute

// dial opens a TCP connection to addr from the target's network namespace.
func dial(ctx context.Context, t Target, addr string) (conn net.Conn, err error) {
	d := net.Dialer{Timeout: dialTimeout}
	own, err := isOtherNetwork(t.Network)
	if err != nil {
		return nil, err
	}
	if !own && t.NotOnHost {
		return nil, fmt.Errorf("%w: the task may not use the host's network", ErrNotStarted)
	}
	if !own {
		d.Control = func(_, address string, _ syscall.RawConn) error {
			if to, err := netip.ParseAddrPort(address); err != nil || t.ClusterRange.Contains(to.Addr().WithZone("").Unmap()) {
				return errors.New("a task on the host's network can't reach the cluster network")
			}
			return nil
		}
		return d.DialContext(ctx, "tcp", addr)
	}
	// Dial only IP addresses. Go resolves a name, and tries its addresses, in other goroutines, which
	// are in the agent's namespace.
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	ips := []string{host}
	if strings.EqualFold(host, "localhost") {
		ips = []string{"127.0.0.1", "::1"}
	} else if net.ParseIP(host) == nil {
		return nil, fmt.Errorf("the task's network has no host %.100q", host)
	}
	err = setns.Network(t.Network, func() error {
		for _, ip := range ips {
			if conn, err = d.DialContext(ctx, "tcp", net.JoinHostPort(ip, port)); err == nil {
				break
			}
		}
		return err
	})
	return conn, err
}

// isOtherNetwork reports whether the network namespace at path is not the agent's. An empty path is the agent's.
func isOtherNetwork(path string) (bool, error) {
	if path == "" {
		return false, nil
	}
	task, err := os.Stat(path)
	if err != nil {
		return false, fmt.Errorf("find the task's network: %w", err)
	}
	agent, err := os.Stat("/proc/thread-self/ns/net")
	if err != nil {
		return false, fmt.Errorf("find the agent's network namespace: %w", err)
	}
	return !os.SameFile(task, agent), nil
}
