package project

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"mezzo/api/mezzo/services"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/origin"
)

// This file has the rule for each plan that a command submits: if the result will probably be wrong, the user must agree first, at the
// terminal or with a flag. The questions about data have several answers each, and are in consent.go.

// question is a probable mistake.
type question struct {
	problem string // what would go wrong, as a clause without a full stop
	prompt  string // what the user is asked at a terminal
	flag    string // the flag that agrees in advance
}

const (
	yesFlag   = compose.YesFlag
	staleFlag = "--allow-stale"
)

// AddQuestionFlags adds the flags that answer the questions of any deployment of a file, apart from those about data and credentials.
func AddQuestionFlags(f *pflag.FlagSet) {
	f.Bool(flagName(yesFlag), false, "agree to each question of the plan that has no flag of its own, such as a change of a secret")
	f.Bool(flagName(staleFlag), false, "deploy although this Git clone lacks the commit that runs")
	origin.AddFlag(f)
}

// addYesFlag adds --yes to a command that may stop tasks.
func addYesFlag(f *pflag.FlagSet) {
	f.Bool(flagName(yesFlag), false, "don't ask before an outage, or before stopping a task that may still be setting up its data")
}

func flagName(flag string) string { return strings.TrimPrefix(flag, "--") }

// Answers gets the user's answers to the questions of one command.
type Answers struct {
	flags   *pflag.FlagSet // those of the command
	preview io.Writer      // nil unless the command is a dry run, which prints the open questions here and asks nothing
	settled []question     // those that were answered or printed; a command that plans again does not repeat them
	open    []string       // the problems that a dry run has printed
}

// NewAnswers returns the Answers of a command with some flags.
func NewAnswers(flags *pflag.FlagSet) *Answers { return &Answers{flags: flags} }

// has reports whether the user has passed a flag.
func (a *Answers) has(flag string) bool {
	given, _ := a.flags.GetBool(flagName(flag)) // false if the command lacks the flag
	return given
}

// settle fails unless the user agrees to all questions. A question that a flag answers is printed as a warning.
func (a *Answers) settle(ctx context.Context, d cmdutil.Deps, questions ...question) error {
	var open []question
	for _, q := range questions {
		if slices.Contains(a.settled, q) {
			continue
		}
		a.settled = append(a.settled, q)
		switch {
		case a.has(q.flag):
			fmt.Fprintf(d.Stderr, "Warning: %s\n", output.OneLine(q.problem))
		case a.preview != nil:
			fmt.Fprintf(a.preview, "Question: %s; to go on, add %s\n", output.OneLine(q.problem), q.flag)
			a.open = append(a.open, q.problem)
		default:
			open = append(open, q)
		}
	}
	for len(open) > 0 {
		// A terminal asks once for each prompt. Without a terminal, one error has all problems, so that one more attempt is enough.
		prompt := open[0].prompt
		var problems, flags []string
		open = slices.DeleteFunc(open, func(q question) bool {
			if d.Keyboard != nil && q.prompt != prompt {
				return false
			}
			problems = append(problems, output.OneLine(q.problem))
			if !slices.Contains(flags, q.flag) {
				flags = append(flags, q.flag)
			}
			return true
		})
		if err := cmdutil.Confirm(ctx, d, strings.Join(problems, ";\n  "), prompt, strings.Join(flags, " ")); err != nil {
			return err
		}
	}
	return nil
}

// takeRisks returns a question for each loss or outage that the leader predicts, and removes the warnings that say the same from the plan.
func takeRisks(plan *services.Plan) (questions []question) {
	for _, risk := range plan.Risks {
		questions = append(questions, question{risk, "Go on?", yesFlag})
	}
	plan.Warnings = slices.DeleteFunc(plan.Warnings, func(warning string) bool { return slices.Contains(plan.Risks, warning) })
	return questions
}

// noteQuestions returns a question for each note of a file to which some changes need consent.
func noteQuestions(file *compose.Result, changes []services.Change) (questions []question) {
	for _, w := range cmdutil.Warnings(file, func(n compose.Note) bool { return file.Asks(n, changes) }) {
		questions = append(questions, question{w.Text, "Deploy the file anyway?", w.Flag})
	}
	return questions
}

// confirmOrigin asks if the local Compose file names a project that may be another application; see origin.DoubtOfCommand.
func confirmOrigin(
	ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, answers *Answers, load compose.Options, project string, deletes bool,
) error {
	problem, err := origin.DoubtOfCommand(ctx, op, load, project, deletes)
	if err != nil || problem == "" {
		return err
	}
	return answers.settle(ctx, d, question{problem, origin.Prompt, origin.Flag})
}

// confirmOrigins calls confirmOrigin for each project that some commands change.
func confirmOrigins(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, answers *Answers, commands []services.Command) error {
	load, err := d.ComposeOptions(compose.Options{})
	for i := 0; err == nil && i < len(commands); i++ {
		project := commands[i].Project
		if !slices.ContainsFunc(commands[:i], func(c services.Command) bool { return c.Project == project }) {
			err = confirmOrigin(ctx, d, op, answers, load, project, false /* deletes */)
		}
	}
	return err
}

// confirmCommands asks the questions of all commands before the first one changes anything.
func confirmCommands(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, answers *Answers, commands []services.Command) error {
	if err := confirmOrigins(ctx, d, op, answers, commands); err != nil {
		return err
	}
	return confirmPlans(ctx, d, op, answers, commands)
}

// confirmPlans asks the questions that the leader's plans for some commands raise. At a terminal, it leaves those about data to send.
// It adds the outages to which the user has agreed to the commands.
func confirmPlans(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, answers *Answers, commands []services.Command) error {
	stopping := []services.Verb{services.Scale, services.Restart, services.Rollback, services.Stop, services.Down}
	for i, command := range commands {
		if !slices.Contains(stopping, command.Verb) {
			continue
		}
		command.DryRun = true
		plan, err := op.Services().Do(ctx, command)
		if err != nil {
			return explainRefusal(err)
		}
		if err := answers.settle(ctx, d, takeRisks(plan)...); err != nil {
			return err
		}
		commands[i].StopFirst = plan.StopFirst
		if data := (consent{flags: command.Data}); d.Keyboard == nil && slices.ContainsFunc(plan.Questions, data.isOpen) {
			data.print(d.Stderr, plan.Questions)
			_, err := data.ask(ctx, d, plan.Questions)
			return err
		}
	}
	return nil
}

// questions returns all questions of a plan for the file, apart from those about data. source is the checkout's commit.
func (u *upper) questions(ctx context.Context, plan *services.Plan, source services.Source) []question {
	all := slices.Concat(u.overrideQuestion(plan), noteQuestions(u.file, plan.Changes), u.secretQuestions(plan), takeRisks(plan))
	for _, text := range unsentEdits(plan, u.file) {
		all = append(all, question{text, "Deploy the file anyway?", yesFlag})
	}
	if !u.isStranger { // Another repository can't have the commit, and the user has been asked about that.
		if problem := origin.Staleness(ctx, u.file.Place.Dir, source, plan.Replaces); problem != "" {
			all = append(all, question{problem, "Deploy this commit anyway?", staleFlag})
		}
	}
	return all
}
