package resolve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/errs"
	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// This file resolves names across teams. A command runs in the current team, and knows no other. Only if it fails for lack of a
// name does AcrossTeams ask which teams have that name. See docs/design/security.md#names-across-teams.

// Name is a name that a command has got.
type Name struct {
	Kind *Kind
	Text string
	// Within is the project that a flag has chosen for the name of a service, or "".
	Within string
	// Arg is the argument that contains Text, or "" if the name comes from a flag or from a Compose file.
	Arg string
}

// Use says what a command line does with which names.
type Use struct {
	Names   []Name
	Changes bool // the command changes what the names mean, or could
	// Program is set if the arguments end with a program and its flags, so that mezzo's flags must come first.
	Program bool
}

// AcrossTeams makes cmd look in the other teams for the names that its own team lacks. If one team has them, a read runs again there.
// In all other cases the command fails, and prints itself with --team. use is called only after a failure.
func AcrossTeams(d cmdutil.Deps, cmd *cobra.Command, use func(cmd *cobra.Command, args []string) Use) {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		failure := run(cmd, slices.Clone(args))
		if !errors.Is(failure, errs.NotFound) && !mayLackTeam(failure) {
			return failure
		}
		s := search{Use: use(cmd, args), d: d, cmd: cmd, args: args, failure: failure}
		var team string
		err := cmdutil.Interruptibly(cmd.Context(), d, func(ctx context.Context) (err error) {
			team, err = s.fallBack(ctx)
			return err
		})
		if err != nil {
			return err
		}
		if err := cmd.Flags().Set("team", team); err != nil {
			return err
		}
		return run(cmd, args)
	}
}

// mayLackTeam reports whether a command may have failed only because the user has no current team.
func mayLackTeam(err error) bool {
	return errors.Is(err, errs.Invalid) || errors.Is(err, errs.Forbidden)
}

// missingError is the error of a command that says which of its names the team lacks.
type missingError struct {
	name string
	error
}

func (e *missingError) Unwrap() []error { return []error{e.error, errs.NotFound} }

// Missing returns err as the failure to find one name. A command needs it if it has removed other names before, which AcrossTeams must
// not take for missing.
func Missing(name string, err error) error { return &missingError{name, err} }

// CheckElsewhere returns an error if the current team lacks a name that another team has, unless the user has chosen the team with
// --team. It is for a command that has found nothing under the name, and would succeed all the same.
func CheckElsewhere(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, kind *Kind, name string) error {
	if o.Team != "" || name == "" {
		return nil
	}
	found, err := ownersOf(ctx, op, Name{Kind: kind, Text: name})
	if err != nil || len(found.Teams)+len(found.UnknownTeams) == 0 {
		return err
	}
	switch me, err := op.Identity(ctx); {
	case err != nil || slices.Contains(found.Teams, me.Team):
		return err
	case len(found.Teams) == 0:
		return fmt.Errorf("can't tell which team has %s: %s; choose a team with --team: %w",
			output.ShellWord(name), output.OneLine(found.Describe()), errs.Unavailable)
	}
	return Missing(name, fmt.Errorf("only other teams have %s; choose one with --team", output.ShellWord(name)))
}

// search is the search for the names of one command that has failed.
type search struct {
	Use
	d       cmdutil.Deps
	cmd     *cobra.Command
	args    []string
	failure error

	current string            // the current team, or "" if the user has none
	owners  []services.Owners // for each of Names
}

// fallBack returns the team in which to run the command again, and tells the user so. Otherwise it returns the command's error.
func (s *search) fallBack(ctx context.Context) (string, error) {
	flags := cmdutil.ClusterFlagsOf(s.cmd)
	op, err := cmdutil.NewOperator(flags, s.d)
	if err != nil || !s.findOwners(ctx, op) {
		return "", s.failure
	}
	candidates := s.candidates()
	if len(candidates) == 0 {
		return "", s.orUnknown()
	}
	if len(candidates) == 1 && !s.Changes && flags.Team == "" && len(s.absentFrom(candidates[0])) == 0 {
		op.Progress("%s; showing that of team %s", s.describeLack(), candidates[0])
		return candidates[0], nil
	}
	var failure error = &elsewhereError{s.advice(ctx, op, candidates)}
	if exit, ok := errors.AsType[*cmdutil.ExitError](s.failure); ok {
		failure = &cmdutil.ExitError{Code: exit.Code, Err: failure}
	}
	return "", failure
}

// findOwners sets s.current and s.owners. It returns false if other teams can't be the cause of the failure, or can't be asked.
func (s *search) findOwners(ctx context.Context, op *cmdutil.Operator) bool {
	isMissing := errors.Is(s.failure, errs.NotFound)
	if len(s.Names) == 0 || !isMissing && op.ChosenTeam() != "" {
		return false
	}
	me, err := op.Identity(ctx)
	isBadChoice := me.Team == "" && op.ChosenTeam() != ""
	if err != nil || isBadChoice || !isMissing && me.Team != "" {
		return false
	}
	if errors.Is(s.failure, errs.Forbidden) && s.Names[0].Kind == Workload { // The task was found, which needs no team.
		return false
	}
	s.current, s.owners = me.Team, make([]services.Owners, len(s.Names))
	only, isOne := errors.AsType[*missingError](s.failure)
	problems := make([]error, len(s.Names))
	cmdutil.InParallel(len(s.Names), func(i int) {
		if isOne && only.name != s.Names[i].Text {
			s.owners[i].Teams = []string{s.current}
		} else {
			s.owners[i], problems[i] = ownersOf(ctx, op, s.Names[i])
		}
	})
	return cmp.Or(problems...) == nil
}

// isElsewhere reports whether only other teams have the name with an index.
func (s *search) isElsewhere(i int) bool {
	return len(s.owners[i].Teams) > 0 && !slices.Contains(s.owners[i].Teams, s.current)
}

// candidates returns the teams that have all names that the current team lacks, or else those that have some of them.
func (s *search) candidates() (some []string) {
	for i, found := range s.owners {
		if s.isElsewhere(i) {
			some = append(some, found.Teams...)
		}
	}
	some = slices.Compact(slices.Sorted(slices.Values(some)))
	all := slices.Clone(some)
	for i, found := range s.owners {
		all = slices.DeleteFunc(all, func(team string) bool { return s.isElsewhere(i) && !slices.Contains(found.Teams, team) })
	}
	if len(all) > 0 {
		return all
	}
	return some
}

// absentFrom returns the arguments that a command for a team must leave out, because they mean something of the current team, or of a
// third one.
func (s *search) absentFrom(team string) (args []string) {
	for i, found := range s.owners {
		if len(found.Teams) > 0 && (!s.isElsewhere(i) || !slices.Contains(found.Teams, team)) {
			args = append(args, s.Names[i].Arg)
		}
	}
	return args
}

// orUnknown returns the command's own error. It adds the teams that may have the name, but have not answered.
func (s *search) orUnknown() error {
	for _, found := range s.owners {
		if len(found.Teams) == 0 && len(found.UnknownTeams) > 0 {
			text := errs.Text(s.failure) + "; but " + output.OneLine(found.Describe())
			if exit, ok := errors.AsType[*cmdutil.ExitError](s.failure); ok {
				return &cmdutil.ExitError{Code: exit.Code, Err: &cmdutil.RewordedError{Text: text, Cause: errs.Unavailable}}
			}
			return &cmdutil.RewordedError{Text: text, Cause: errs.Unavailable}
		}
	}
	return s.failure
}

// describeLack returns a clause such as "team default has no project shop".
func (s *search) describeLack() string {
	var names []string
	for i, n := range s.Names {
		if s.isElsewhere(i) {
			names = append(names, output.ShellWord(n.project()))
		}
	}
	lacked := strings.TrimSpace(s.Names[0].Kind.noun + " " + output.Abridged(names, 3))
	if s.current == "" {
		return "you have chosen no team for " + lacked
	}
	return "team " + s.current + " has no " + lacked
}

// maxAdviceBytes limits the commands that an error lists, because errs.Text would cut the middle out of a longer one.
const maxAdviceBytes = 1400

// advice returns the message that lists the user's command for each of some teams.
func (s *search) advice(ctx context.Context, op *cmdutil.Operator, candidates []string) string {
	text := s.describeLack() + "; team " + candidates[0] + " has one, so if you mean that, run:"
	if len(candidates) > 1 {
		text = s.describeLack() + "; the teams " + output.Abridged(candidates, 5) + " have one, so run one of these:"
	}
	var leftOut []string
	for i, team := range candidates {
		absent := slices.DeleteFunc(s.absentFrom(team), func(arg string) bool { return arg == "" })
		edits := s.jobsWithOwners(ctx, op, team)
		for _, arg := range absent {
			edits[arg] = ""
		}
		line := s.d.Project.WithTeam(team, s.trailingWords(), edits)
		if len(text)+len(line) > maxAdviceBytes {
			return text + "\n  your command with --team " + output.Abridged(candidates[i:], 20)
		}
		text, leftOut = text+"\n  "+line, append(leftOut, absent...)
	}
	if len(leftOut) > 0 {
		text += "\nA command acts on one team, so " + output.DistinctText(leftOut) + " may need a command of its own."
	}
	if s.Changes && s.Names[0].Kind == ProjectVariables && s.current != "" {
		text += "\nTo prepare a second project with that name, add --team " + s.current + "."
	}
	return text
}

// jobsWithOwners maps the arguments that mean other users' jobs in a team to USER/NAME, which a change needs; see CheckNamed.
func (s *search) jobsWithOwners(ctx context.Context, op *cmdutil.Operator, team string) map[string]string {
	names := map[string]string{}
	for _, n := range s.Names {
		if mayBeJob := n.Kind == AnyJob || n.Kind == Workload; !mayBeJob || !s.Changes || s.Program {
			continue
		}
		job, err := op.Services().FindOneOff(ctx, team, n.Text)
		if err == nil && CheckNamed(job, n.Text) != nil && (n.Kind == AnyJob || job.Ended.IsZero()) {
			names[n.Text] = job.User + "/" + n.Text
		}
	}
	return names
}

// trailingWords counts the words at the end of the command line in which mezzo looks for no flags.
func (s *search) trailingWords() int {
	if dash := s.cmd.ArgsLenAtDash(); dash >= 0 {
		return len(s.args) - dash + 1
	} else if s.Program {
		return len(s.args)
	}
	return 0
}

// elsewhereError means that a name is in other teams than the current one.
type elsewhereError struct{ text string }

func (e *elsewhereError) Error() string { return e.text }

func (e *elsewhereError) Unwrap() error { return errs.NotFound }
