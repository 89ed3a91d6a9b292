package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/audit"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
)

const auditLong = `Show who did what to which object, in all teams: changes, logins, exec, cp and
port-forward, and the requests that were denied. The newest entry comes last.

OBJECT is the name of a project, service, job, volume, account, machine or other object.
A project includes its services. --team chooses one team.

The outcome is ok, denied, failed (a login), or allowed: that entry was written before the
work began, as for exec. The trail has no secrets, and no arguments of programs.

It needs the permission access_mesos_logs.`

// AuditCommand returns `mezzo audit`, which lists the entries of the audit trail.
func AuditCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "audit [OBJECT]",
		Short: "Show who changed what, who logged in, and who entered a container",
		Long:  auditLong,
		Example: `  mezzo audit --since 2h
  mezzo audit shop/db --verb exec
  mezzo audit --team shop --user ann
  mezzo audit --verb login --outcome failed
  mezzo audit --limit 0 -o json > audit.json`,
		Args: cmdutil.ArgCount("OBJECT", 0, 1),
	}
	f := cmd.Flags()
	filters := map[string]*string{
		"account": f.StringP("user", "u", "", "only the entries of this `account`"),
		"verb":    f.String("verb", "", "only this `verb`, such as exec, up or login"),
		"kind":    f.String("kind", "", "only this `kind` of object, such as quota, secret or account"),
		"outcome": f.String("outcome", "", "only this `outcome`: ok, allowed, denied or failed"),
	}
	times := map[string]*string{
		"since":  f.String("since", "", "only entries since this `time`, such as 2h, 7d or 2026-11-01"),
		"before": f.String("until", "", "only entries before this `time`"),
	}
	limit := f.Int("limit", 100, "show the newest `N` entries; 0 shows all")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		if *limit < 0 {
			return failure.Invalid.Errorf("--limit can't be negative; 0 shows all entries")
		}
		query := url.Values{"object": args}
		if cmd.Flags().Changed("team") && o.Team != services.AllTeams { // the team of the context must not hide the others
			query.Set("for_team", o.Team)
		}
		for name, value := range filters {
			query.Set(name, *value)
		}
		for name, text := range times {
			if *text == "" {
				continue
			}
			at, err := resolve.ParseSince(*text, time.Now())
			if err != nil {
				return failure.Invalid.Errorf("%q is neither a duration such as 2h or 7d, nor a time such as 2026-11-01 or \"2026-11-01 14:30\"", *text)
			}
			query.Set(name, at.UTC().Format(time.RFC3339Nano))
		}
		page, err := readAudit(ctx, op, query, *limit)
		if err != nil {
			return op.Advise(err)
		}
		if o.JSON() {
			err = op.PrintAny(page)
		} else {
			err = printAudit(d.Stdout, page.Entries)
		}
		for _, note := range auditNotes(page) {
			fmt.Fprintln(d.Stderr, "note:", output.OneLine(note))
		}
		return err
	})
}

// readAudit returns the newest entries that match, as one page. A limit of 0 means all.
func readAudit(ctx context.Context, op *cmdutil.Operator, query url.Values, limit int) (*audit.Page, error) {
	all := &audit.Page{Entries: []audit.Entry{}}
	for {
		wanted := audit.MaxPageEntries
		if limit > 0 {
			wanted = min(wanted, limit-len(all.Entries))
		}
		query.Set("limit", strconv.Itoa(wanted))
		page, err := op.Client.Audit(ctx, query)
		if err != nil {
			return nil, err
		}
		page.Entries = append(page.Entries, all.Entries...)
		all = page // its gaps include those of the newer pages
		if page.Next == "" || limit > 0 && len(all.Entries) >= limit {
			return all, nil
		}
		query.Set("before", page.Next)
	}
}

// printAudit prints entries as a table. audit.Word quotes each text that could pass for another column or line.
func printAudit(w io.Writer, entries []audit.Entry) error {
	t := output.NewTable(w, "TIME", "ACCOUNT", "FROM", "TEAM", "VERB", "OBJECT", "OUTCOME", "DETAILS")
	for _, e := range entries {
		object := strings.TrimSpace(audit.Word(e.Kind) + " " + audit.Word(e.Object))
		if e.Outcome == audit.Allowed || e.Kind == "log-level" { // these happen on one machine
			e.Action = e.With("on", e.Machine)
		}
		t.Row(output.TimestampText(e.Time), audit.Word(e.Account), audit.Word(e.From), audit.Word(e.Team), audit.Word(e.Verb), object,
			audit.Word(string(e.Outcome)), e.With("reason", e.Reason).DetailsText())
	}
	return t.Flush()
}

// auditNotes says what a page lacks.
func auditNotes(page *audit.Page) (notes []string) {
	if page.Next != "" {
		notes = append(notes, "there are older entries; --limit 0 shows all")
	}
	const maxGaps = 5
	gaps := slices.SortedFunc(slices.Values(page.Gaps), func(a, b audit.Gap) int {
		return cmp.Or(b.Until.Compare(a.Until), cmp.Compare(a.Owner, b.Owner))
	})
	for _, g := range gaps[:min(len(gaps), maxGaps)] {
		notes = append(notes, fmt.Sprintf("the trail has dropped the %s of %s up to %s, to stay within its size",
			audit.Word(string(g.Class)), audit.Word(g.Owner), output.TimestampText(g.Until)))
	}
	if len(gaps) > maxGaps {
		notes = append(notes, fmt.Sprintf("-o json lists %d earlier gaps", len(gaps)-maxGaps))
	}
	return append(notes, page.Notes...)
}
