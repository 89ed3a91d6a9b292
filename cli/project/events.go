package project

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/internal/pause"
)

func eventsCommand(d cmdutil.Deps) *cobra.Command {
	var follow bool
	var from string
	cmd := &cobra.Command{
		Use:   "events [PROJECT|SERVICE]",
		Short: "Print what has happened to your services",
		Long: `Print what has happened to your team's services and runs, in order: changes with their authors, rollouts,
failures with their last lines of output, and lost machines. The masters store these, so they survive
a failover and the loss of a machine. Other task events are kept only in the leader's memory.
A line with "gap:" says what is missing. You see output only if you may read the logs.

` + resolve.ServiceNaming,
		Example: `  mezzo services events shop
  mezzo services events --since 12h shop/db   # last night
  mezzo services events -f -o json`,
		Args:              cmdutil.ArgCount("", 0, 1),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, resolve.ServiceNames),
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new events")
	cmd.Flags().StringVar(&from, "since", "", "print only the events since a `time`, or of the last 90m, 24h or 7d")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) (err error) {
		p := eventPrinter{op: op, out: d.Stdout, asJSON: o.JSON(), shown: map[services.Scope]string{}}
		if from != "" {
			if p.since, err = resolve.ParseSince(from, d.Now()); err != nil {
				return err
			}
		}
		c, err := resolve.LoadCatalog(ctx, d, op, p.scope)
		if err != nil {
			return err
		}
		if len(args) > 0 {
			if p.scope, err = eventScope(ctx, op, c, args[0]); err != nil {
				return err
			}
		}
		return readEvents(ctx, op, p.scope, follow, func(e services.Event, isNew bool) error { return p.print(ctx, e, isNew) })
	})
}

// eventPrinter prints events, and the output of failures below them.
type eventPrinter struct {
	op     *cmdutil.Operator
	out    io.Writer
	asJSON bool
	scope  services.Scope
	since  time.Time // may be zero

	failures []services.Failure // as last read
	hasRead  bool
	shown    map[services.Scope]string // the output that was printed last for each service
}

// print prints an event. isNew is true if it has happened after the command began.
func (p *eventPrinter) print(ctx context.Context, e services.Event, isNew bool) error {
	if e.Time.Before(p.since) {
		return nil
	}
	f, err := p.failureOf(ctx, e, isNew)
	if err != nil {
		return err
	}
	f.Event = e
	if p.asJSON {
		return json.NewEncoder(p.out).Encode(f)
	}
	text, last := output.TimestampText(e.Time)+"  "+output.OneLine(eventText(e))+"\n", output.FailureOutput(&f)
	if len(f.Output) > 1 && last == p.shown[e.Scope] {
		last = "(the same output again)\n"
	} else if len(f.Output) > 0 {
		p.shown[e.Scope] = last
	}
	for line := range strings.Lines(last) {
		text += "    | " + line
	}
	_, err = io.WriteString(p.out, text)
	return err
}

// failureOf returns the stored failure that an event reports, or the zero value. The output of a new one arrives a moment after it.
func (p *eventPrinter) failureOf(ctx context.Context, e services.Event, isNew bool) (f services.Failure, err error) {
	const maxTries = 5
	for try := 1; e.Failure != 0; try++ {
		if isNew || !p.hasRead {
			if p.failures, err = resolve.Failures(ctx, p.op, p.scope); err != nil {
				return f, err
			}
			p.hasRead = true
		}
		if i := slices.IndexFunc(p.failures, func(f services.Failure) bool { return f.Task == e.Task && f.Team == e.Team }); i >= 0 {
			f = p.failures[i]
		}
		if !isNew || f.NoOutput != services.OutputMissing || try == maxTries {
			break
		}
		if err := pause.For(ctx, cmdutil.FollowInterval); err != nil {
			return f, err
		}
	}
	return f, nil
}

// eventScope returns the project or service that ref names. It may be down, if it has events.
func eventScope(ctx context.Context, op *cmdutil.Operator, c *resolve.Catalog, ref string) (services.Scope, error) {
	s, err := c.FindWhole(ref)
	if err == nil {
		return s.Scope(), nil
	} else if c.NoTeam {
		return services.Scope{}, err
	}
	var scope services.Scope
	scope.Project, scope.Service, _ = strings.Cut(ref, "/")
	if changes, _ := op.Services().Changes(ctx, scope, 1); errors.Is(err, resolve.ErrUnknown) && changes != nil && len(changes.Events) > 0 {
		return scope, nil
	}
	return scope, err
}

// eventText returns the subject and the message of an event, and its user.
func eventText(e services.Event) string {
	subject := cmp.Or(strings.TrimSuffix(e.Project+"/"+e.Service, "/"), e.Task)
	text := strings.TrimPrefix(subject+": "+e.Message, ": ")
	if e.Kind == services.Gap {
		return "gap: " + text
	}
	if e.User != "" {
		text += " by " + e.User
	}
	return text
}

// eventHandler gets an event, and whether it has happened since the stream began.
type eventHandler func(e services.Event, isNew bool) error

// readEvents calls handle for each event that the leader remembers and, with follow, for each later one.
func readEvents(ctx context.Context, op *cmdutil.Operator, scope services.Scope, follow bool, handle eventHandler) error {
	caughtUp := errors.New("caught up")
	lines := 0
	var start services.Event // the first line, which only opens the stream
	err := op.Services().Events(ctx, scope, "", func(e services.Event) error {
		lines++
		switch {
		case lines == 1:
			start = e
			return nil
		case !follow && (e.Kind == services.Heartbeat || e.Time.After(start.Time)):
			return caughtUp
		case e.Kind == services.Gap && e.Message == "":
			e.Message = "some events are missing, because another master leads, or this command was away for too long"
		case e.Kind == services.Heartbeat:
			return nil
		}
		return handle(e, e.Time.After(start.Time))
	})
	if errors.Is(err, caughtUp) {
		return nil
	}
	return err
}
