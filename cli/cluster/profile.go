package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
	"mezzo/internal/liveness"
)

var profileKinds = []string{"cpu", "heap", "allocs", "goroutine"}

// ProfileCommand returns `mezzo admin profile`, which saves a profile of a running master or agent.
func ProfileCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "profile cpu|heap|allocs|goroutine [AGENT|MASTER:PORT]",
		Short: "Save a CPU, memory or goroutine profile of a master or agent",
		Long: `Save a profile of a running master or agent, for "go tool pprof" or for a bug report. Without
AGENT or MASTER:PORT, it is that of the leading master.

  cpu        where the process spends its CPU time during --seconds
  heap       what uses its memory now
  allocs     what has allocated memory since it started
  goroutine  what each goroutine does now

A profile contains names of functions and numbers, but no secrets.`,
		Example: "  mezzo admin profile cpu --seconds 30\n  mezzo admin profile heap n2\n  mezzo admin profile goroutine h2:5050 --text -f -",
		Args:    cmdutil.ArgCount("the kind of profile: cpu, heap, allocs or goroutine", 1, 2), ValidArgs: profileKinds,
	}
	seconds := cmd.Flags().Int("seconds", 10, "length of a CPU profile, at most 120")
	file := cmd.Flags().StringP("file", "f", "", "`file` to write, or - for stdout (default mezzo-KIND-TIME.pprof)")
	text := cmd.Flags().Bool("text", false, "write text instead of pprof's format; not for cpu")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		kind := args[0]
		path, extension, wait := "/debug/pprof/"+kind, ".pprof", time.Duration(0)
		switch {
		case !slices.Contains(profileKinds, kind):
			return failure.Invalid.Errorf("no profile %q: want cpu, heap, allocs or goroutine", kind)
		case kind == "cpu" && *text:
			return failure.Invalid.Errorf("a CPU profile has no text form: save it, and run `go tool pprof -top FILE`")
		case kind == "cpu":
			path, wait = "/debug/pprof/profile?seconds="+strconv.Itoa(*seconds), time.Duration(*seconds)*time.Second
		case *text:
			path, extension = path+"?debug=1", ".txt"
		}
		target, err := findDaemon(ctx, op, args[1:])
		if err != nil {
			return err
		}
		if wait > 0 {
			op.Progress("recording %s for %v", target.name, wait)
		}
		profile, err := target.get(ctx, path, liveness.CallTimeout+max(wait, 0))
		if err != nil {
			return fmt.Errorf("get the profile of %s: %w", target.name, op.AdviseLogin(err))
		}
		if *file == "-" {
			_, err := d.Stdout.Write(profile)
			return err
		}
		name := cmp.Or(*file, "mezzo-"+kind+"-"+d.Now().Format("20060102-150405")+extension)
		if err := os.WriteFile(name, profile, 0o600); err != nil {
			return err
		}
		if o.JSON() {
			return op.PrintAny(map[string]string{"file": name, "of": target.name})
		}
		_, err = fmt.Fprintf(d.Stdout, "Wrote the %s profile of %s to %s\n", kind, target.name, name)
		return err
	})
}

// daemon is one master or agent, for requests that are about that process.
type daemon struct {
	name string // such as "agent n2"
	client.Daemon
}

func masterDaemon(op *cmdutil.Operator, addr string) daemon {
	return daemon{"master " + addr, op.Client.Master(addr)}
}

// findDaemon returns the master or agent that the only element of refs names, or the leader if refs is empty.
func findDaemon(ctx context.Context, op *cmdutil.Operator, refs []string) (daemon, error) {
	if len(refs) == 0 {
		addr, err := op.Client.Leader(ctx)
		return masterDaemon(op, addr), op.AdviseLogin(err)
	}
	if _, _, err := net.SplitHostPort(refs[0]); err == nil {
		return masterDaemon(op, refs[0]), nil
	}
	a, err := resolve.FindAgent(ctx, op, refs[0])
	if err != nil {
		return daemon{}, err
	}
	return daemon{"agent " + a.Host, op.AgentClient(a).Daemon}, nil
}

// get returns the document at a path of the daemon.
func (d daemon) get(ctx context.Context, path string, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%w within %v", liveness.ErrSilent, timeout))
	defer cancel()
	body, _, err := d.Read(ctx, client.Request{Path: path})
	return body, err
}
