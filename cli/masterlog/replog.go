// Package masterlog has `mezzo admin replog` and `mezzo admin state`, with which operators inspect and repair the masters' replicated
// log. Unlike the other commands, they must work while no master leads, so they use the log's files and its private protocol.
package masterlog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"mezzo/api/errs"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client/election"
	"mezzo/internal/workformat"
	"mezzo/replog"
	"mezzo/replog/paxos"
)

// Deps is what the commands need from their program.
type Deps struct {
	cmdutil.Deps
	// Credentials returns those of the master on this machine, or nil. Closed masters serve the log over gRPC only to other masters.
	Credentials func() []grpc.DialOption
}

// logOptions holds the flags shared by the subcommands of `mezzo admin replog` and `mezzo admin state`. They read
// the replicated log either from running masters (--master) or from a stopped master's directory
// (--dir).
type logOptions struct {
	deps    Deps
	cluster cmdutil.Cluster // --master and --context
	dir     string
	output  string
}

// logSourceFlags is a bit set of the flags with which a subcommand selects its log.
type logSourceFlags int

const (
	withMaster logSourceFlags = 1 << iota // --master
	withDir                               // --dir
)

// addFlags registers --output on c, and --master and --dir if their bits are set in sources.
func (o *logOptions) addFlags(c *cobra.Command, sources logSourceFlags) {
	if sources&withMaster != 0 {
		o.cluster.AddFlags(c, o.deps.Deps)
	}
	if sources&withDir != 0 {
		c.Flags().StringVar(&o.dir, "dir", "", "work_dir of a stopped master, or its log `directory`")
	}
	c.Flags().StringVarP(&o.output, "output", "o", "table", "output `format`: table or json")
}

// wantJSON validates --output and reports whether it selects JSON.
func (o *logOptions) wantJSON() (bool, error) {
	switch o.output {
	case "table", "json":
		return o.output == "json", nil
	}
	return false, fmt.Errorf("--output=%s: want table or json: %w", o.output, errs.Invalid)
}

// source returns the log that the flags select.
func (o *logOptions) source() (logSource, error) {
	if o.dir != "" {
		if o.cluster.IsNamed() {
			return nil, fmt.Errorf("--dir can't be combined with --master: each selects a log: %w", errs.Invalid)
		}
		return offlineLog{logDir(o.dir)}, nil
	}
	addrs, err := o.cluster.Select(o.deps.Deps)
	if err != nil {
		return nil, err
	}
	l := Online{Addrs: addrs, Credentials: o.deps.Credentials()}
	if l.Credentials != nil && o.deps.Logins.Context() == "" {
		return l, nil
	}
	return loginLog{l, o.deps.Deps}, nil
}

// logSource is a replicated log that the commands can inspect: an Online or an offlineLog.
type logSource interface {
	// read calls visit for each entry in [from, to), in order. If to is 0, it reads to the end.
	// chosen is true if a majority is known to have stored the entry, which makes it final.
	read(ctx context.Context, from, to uint64, visit func(e paxos.Entry, chosen bool) error) error
	// Status describes each replica that the source knows of.
	Status(ctx context.Context) ([]ReplicaStatus, error)
}

// runningLog is a logSource whose masters run.
type runningLog interface {
	// ChangeMembership gives the replica at addr a vote, or takes it away.
	ChangeMembership(ctx context.Context, addr string, add bool) error
}

// ReplicaStatus is what `mezzo admin replog status` shows for a replica.
type ReplicaStatus struct {
	Addr     string   `json:"addr"`               // the replica's address, or its directory if it does not run
	Role     string   `json:"role"`               // its role in the log, or "not running" or "unreachable"
	Ensemble string   `json:"ensemble,omitempty"` // ID of the group of replicas that share the log; empty if it has none yet
	Member   string   `json:"member,omitempty"`   // its own ID in the ensemble
	Begin    uint64   `json:"begin"`              // the first position of its log
	End      uint64   `json:"end"`                // the position after the last readable one
	Promised uint64   `json:"promised"`           // the highest ballot that it has promised
	Bytes    int64    `json:"disk_bytes"`         // size of its log on disk
	Voters   []string `json:"voters,omitempty"`   // the members that count for a quorum
	Learners []string `json:"learners,omitempty"` // the members that do not vote yet
	Quorum   int      `json:"quorum,omitempty"`   // how many voters make a quorum
	Release  string   `json:"release,omitempty"`  // the release of mezzo that it runs
	Problem  string   `json:"problem,omitempty"`  // what is wrong with it; empty if nothing is
}

// Command returns `mezzo admin replog`, with which operators inspect and repair the masters' replicated
// log; see docs/operation/replog.md.
func Command(d Deps) *cobra.Command {
	c := &cobra.Command{
		Use:   "replog",
		Short: "Show and repair the replicated log of the masters",
		Long: `The masters store the state of the cluster in a replicated log. Each master has a
copy in its work_dir. These commands read the log of running masters (--master), or
the directory of a stopped master (--dir).`,
		Example: "  mezzo admin replog status\n  mezzo admin replog rm h3:5050",
	}
	c.AddCommand(logStatus(d), logRead(d), logVerify(d), logDump(d), logInitialize(d), logRecover(d))
	c.AddCommand(logMember(d, true), logMember(d, false)) // add, rm
	return c
}

func logStatus(d Deps) *cobra.Command {
	o := &logOptions{deps: d}
	c := &cobra.Command{
		Use: "status", Short: "Show the state of each replica, and which master leads", Args: cobra.NoArgs,
		Example: "  mezzo admin replog status --master=h1:5050,h2:5050,h3:5050\n  mezzo admin replog status --dir=/var/lib/mezzo/master",
		RunE: func(c *cobra.Command, _ []string) error {
			asJSON, err := o.wantJSON()
			if err != nil {
				return err
			}
			source, err := o.source()
			if err != nil {
				return err
			}
			all, err := source.Status(c.Context())
			if err != nil {
				return err
			}
			if asJSON {
				return printJSON(d.Stdout, all)
			}
			return printStatus(d.Stdout, all)
		},
	}
	o.addFlags(c, withMaster|withDir)
	return c
}

// printStatus prints a table of the replicas, followed by the membership according to the leader,
// or else the first replica that reports any voters.
func printStatus(out io.Writer, all []ReplicaStatus) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "ADDR\tROLE\tMEMBER\tBEGIN\tEND\tDISK\tRELEASE\tPROBLEM")
	for _, s := range all {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%d\t%s\t%s\t%s\n",
			s.Addr, s.Role, orDash(shortID(s.Member)), s.Begin, s.End,
			formatMiB(s.Bytes), orDash(strings.TrimPrefix(s.Release, "mezzo ")), orDash(s.Problem))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if i := slices.IndexFunc(all, func(s ReplicaStatus) bool { return s.Role == "leads" }); i >= 0 {
		all = all[i:] // only the leader knows the learners
	}
	for _, s := range all {
		if len(s.Voters) > 0 {
			_, err := fmt.Fprintf(out, "\nensemble %s: any %d of %s form a quorum\n", s.Ensemble, s.Quorum, strings.Join(s.Voters, ", "))
			if err == nil && len(s.Learners) > 0 {
				_, err = fmt.Fprintf(out, "learners, without a vote: %s\n", strings.Join(s.Learners, ", "))
			}
			return err
		}
	}
	return nil
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

func shortID(id string) string { return id[:min(len(id), 12)] }

func formatMiB(n int64) string {
	const unit = 1 << 20
	return strconv.FormatFloat(float64(n)/unit, 'f', 1, 64) + " MiB"
}

func logRead(d Deps) *cobra.Command {
	o := &logOptions{deps: d}
	var from, to uint64
	c := &cobra.Command{
		Use: "read", Short: "Print the entries of the log", Args: cobra.NoArgs,
		Example: "  mezzo admin replog read --from=100 --to=200",
		RunE: func(c *cobra.Command, _ []string) error {
			asJSON, err := o.wantJSON()
			if err != nil {
				return err
			}
			source, err := o.source()
			if err != nil {
				return err
			}
			return source.read(c.Context(), from, to, func(e paxos.Entry, chosen bool) error {
				v := viewEntry(e, chosen)
				if asJSON {
					return json.NewEncoder(d.Stdout).Encode(v)
				}
				_, err := fmt.Fprintln(d.Stdout, v)
				return err
			})
		},
	}
	o.addFlags(c, withMaster|withDir)
	c.Flags().Uint64Var(&from, "from", 0, "first `position` to print")
	c.Flags().Uint64Var(&to, "to", 0, "`position` to stop before; 0 prints all")
	return c
}

// logMember returns `mezzo admin replog add` if isAdd is true, and `mezzo admin replog rm` otherwise.
func logMember(d Deps, isAdd bool) *cobra.Command {
	o := &logOptions{deps: d}
	c := &cobra.Command{
		Use: "rm ADDR", Short: "Remove a master permanently: take its vote and revoke its certificate", Args: cobra.ExactArgs(1),
		Long: `Remove a master that will not return. It loses its vote, and a secured cluster revokes its
certificate. A new master that waits for a vote then gets it. docs/operation/replog.md shows all steps.

In a secured cluster, log in as an admin, or run this as root on a master's machine.`,
		Example: "  mezzo admin replog rm h3:5050 --master=h1:5050,h2:5050",
	}
	if isAdd {
		c.Use = "add ADDR"
		c.Short = "Give a vote to a replica that runs and has copied the log"
		c.Long = `A new master gets a free vote automatically, a few seconds after it joined, if it has a
certificate of the cluster or is in the leader's --masters. Use this command for the
others: masters that replace one in an unsecured cluster.`
		c.Example = "  mezzo admin replog add h3:5050 --master=h1:5050,h2:5050"
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		source, err := o.source()
		if err != nil {
			return err
		}
		addrs, err := election.ParseList(args[0])
		if err != nil || len(addrs) != 1 {
			return errors.Join(fmt.Errorf("address %q: want host:port: %w", args[0], errs.Invalid), err)
		}
		ctx, cancel := context.WithTimeout(c.Context(), 30*time.Second)
		defer cancel()
		return source.(runningLog).ChangeMembership(ctx, addrs[0], isAdd) // always online: this command has no --dir
	}
	o.addFlags(c, withMaster)
	return c
}

func logVerify(d Deps) *cobra.Command {
	o := &logOptions{deps: d}
	c := &cobra.Command{
		Use: "verify", Short: "Check the log of a stopped master: read all of it and compare checksums", Args: cobra.NoArgs,
		Example: "  mezzo admin replog verify --dir=/var/lib/mezzo/master",
		RunE: func(*cobra.Command, []string) error {
			r, err := replog.Verify(logDir(o.dir))
			if err != nil {
				return err
			}
			if r.Lost {
				return fmt.Errorf("%s: %w", replog.DoubtProblem, errs.Corrupt)
			}
			for _, s := range r.Segments {
				if s.Torn > 0 {
					fmt.Fprintf(d.Stdout, "%s: a crash interrupted the write of the last %d bytes, from offset %d; the next start removes them\n",
						s.File, s.Torn, s.End)
				}
			}
			_, err = fmt.Fprintf(d.Stdout, "sound: %d positions from %d to %d in %d segments\n", r.Positions, r.First, r.Last, len(r.Segments))
			return err
		},
	}
	o.addFlags(c, withDir)
	_ = c.MarkFlagRequired("dir")
	return c
}

func logDump(d Deps) *cobra.Command {
	o := &logOptions{deps: d}
	c := &cobra.Command{
		Use: "dump", Short: "Print all records in the directory of a stopped master, outdated ones too", Args: cobra.NoArgs,
		Example: "  mezzo admin replog dump --dir=/var/lib/mezzo/master",
		RunE: func(*cobra.Command, []string) error {
			var writeErr error
			err := replog.Dump(logDir(o.dir), func(line string) {
				if writeErr == nil {
					_, writeErr = fmt.Fprintln(d.Stdout, line)
				}
			})
			return errors.Join(err, writeErr)
		},
	}
	o.addFlags(c, withDir)
	_ = c.MarkFlagRequired("dir")
	return c
}

func logInitialize(d Deps) *cobra.Command {
	o := &logOptions{deps: d}
	c := &cobra.Command{
		Use: "initialize", Short: "Allow a master with --no-log_auto_initialize to create a new log", Args: cobra.NoArgs,
		Long: `Run this once on each master of a new cluster. The masters create a log when all of
them are initialized and have none. A master that later loses its directory does not
create a new, empty log by mistake.`,
		Example: "  mezzo admin replog initialize --dir=/var/lib/mezzo/master",
		RunE: func(*cobra.Command, []string) error {
			dir := o.dir // either a work_dir or the log directory in it
			if filepath.Base(dir) != "log" {
				dir = filepath.Join(dir, "log")
			}
			if err := workformat.Mark(filepath.Dir(dir)); err != nil {
				return err
			}
			if err := replog.Initialize(dir); err != nil {
				return err
			}
			_, err := fmt.Fprintf(d.Stdout, "%s is initialized: start the master\n", dir)
			return err
		},
	}
	o.addFlags(c, withDir)
	_ = c.MarkFlagRequired("dir")
	return c
}

func logRecover(d Deps) *cobra.Command {
	o := &logOptions{deps: d}
	acceptLoss := false
	c := &cobra.Command{
		Use: "recover", Short: "Continue with one master after the others are permanently lost", Args: cobra.NoArgs,
		Long: `Make the replica in --dir the only member of the log. Use this when no master can lead
because too many are permanently lost or have a damaged log. Its master must be stopped.

If the log had one or two members, nothing is lost. If it had more, or if its end is
damaged, acknowledged entries may be missing, and you need --accept-loss.

The other replicas lose their vote. To join again, each needs an empty directory.
docs/operation/replog.md shows all steps.`,
		Example: "  mezzo admin replog recover --dir=/var/lib/mezzo/master",
		RunE: func(*cobra.Command, []string) error {
			if err := workformat.Check(filepath.Join(logDir(o.dir), "..")); err != nil {
				return err
			}
			r, err := replog.Recover(logDir(o.dir), acceptLoss)
			if err != nil {
				return err
			}
			var removed []string
			for _, m := range r.Before.Members {
				if _, stays := r.After.Find(m.ID); !stays {
					removed = append(removed, m.Addr)
				}
			}
			fmt.Fprintf(d.Stdout, "%s is now the only member of the log. It has all positions below %d. Start its master.\n",
				r.After.Members[0].Addr, r.End)
			if len(removed) > 0 {
				fmt.Fprintf(d.Stdout, "These lost their vote: %s. Before you start one of them again, remove the directory log in its work_dir.\n",
					strings.Join(removed, ", "))
			}
			return nil
		},
	}
	o.addFlags(c, withDir)
	c.Flags().BoolVar(&acceptLoss, "accept-loss", false, "continue even if entries that other members acknowledged may be missing")
	_ = c.MarkFlagRequired("dir")
	return c
}

func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}
