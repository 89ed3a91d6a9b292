package project

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// This file gets the user's answers to the questions that a plan asks about data, from flags or at the terminal.

// AddDataFlags adds the flags that answer the questions of a plan.
func AddDataFlags(f *pflag.FlagSet, choice *services.DataChoice) {
	f.BoolVar(&choice.Keep, flagName(services.KeepDataFlag), false,
		"if a service would start without its data: keep the data under the new name, move it, or restore it")
	f.BoolVar(&choice.Leave, flagName(services.LeaveDataFlag), false, "continue without the earlier data, which stays where it is")
	f.BoolVar(&choice.Share, flagName(services.ShareDataFlag), false, "let a volume have a further writer at the same time")
}

// AddMigrationFlags adds the flags that answer the question about a migration. Only a submitted file gets that question.
func AddMigrationFlags(f *pflag.FlagSet, choice *services.DataChoice) {
	f.BoolVar(&choice.Rerun, strings.TrimPrefix(services.RerunFlag, "--"), false,
		"if a restore has brought back data from before a migration: run the migration again")
	f.BoolVar(&choice.Skip, strings.TrimPrefix(services.SkipFlag, "--"), false, "in that case, go on without the migration")
}

// way is one kind of answer.
type way struct {
	word, flag string // at the terminal, and on the command line
	choice     services.DataChoice
}

var ways = []way{
	{"keep", services.KeepDataFlag, services.DataChoice{Keep: true}},
	{"leave", services.LeaveDataFlag, services.DataChoice{Leave: true}},
	{"share", services.ShareDataFlag, services.DataChoice{Share: true}},
	{"rerun", services.RerunFlag, services.DataChoice{Rerun: true}},
	{"skip", services.SkipFlag, services.DataChoice{Skip: true}},
}

// consent has the answers of one request. A flag answers every question that it fits. An answer at the terminal counts only for
// the questions that the user has seen, although the request carries it in the same way.
type consent struct {
	flags  services.DataChoice
	typed  services.DataChoice     // the answers at the terminal
	agreed []services.DataQuestion // the questions that typed was given for
}

// choice returns the answers for the request.
func (c *consent) choice() services.DataChoice { return c.flags.Union(c.typed) }

// isOpen reports whether the user has not agreed to what the request would do about a question.
func (c *consent) isOpen(q services.DataQuestion) bool {
	answer := q.Answer(c.choice())
	return answer == "" || answer != q.Answer(c.flags) && !slices.Contains(c.agreed, q)
}

// print prints each question with its answer, or with the possible ones if it is open.
func (c *consent) print(w io.Writer, questions []services.DataQuestion) {
	for _, q := range questions {
		fmt.Fprintf(w, "Data: %s\n", output.OneLine(q.Text))
		var rows [][2]string
		for _, way := range ways {
			if text := q.Answer(way.choice); text != "" && (c.isOpen(q) || text == q.Answer(c.choice())) {
				rows = append(rows, [2]string{output.OrEmpty(!c.isOpen(q), "chosen: ") + way.flag, output.OneLine(text)})
			}
		}
		fmt.Fprint(w, output.Indented(rows))
	}
}

// offers returns the ways that answer some of the open questions, and that change no earlier answer.
func (c *consent) offers(questions []services.DataQuestion) []way {
	return slices.DeleteFunc(slices.Clone(ways), func(w way) bool {
		after := c.choice().Union(w.choice)
		overrides := func(q services.DataQuestion) bool { return !c.isOpen(q) && q.Answer(after) != q.Answer(c.choice()) }
		return after.Rerun && after.Skip || slices.ContainsFunc(questions, overrides) || len(c.answeredBy(w, questions)) == 0
	})
}

// answeredBy returns the open questions that would get a way as their answer.
func (c *consent) answeredBy(w way, questions []services.DataQuestion) []services.DataQuestion {
	return slices.DeleteFunc(slices.Clone(questions), func(q services.DataQuestion) bool {
		return !c.isOpen(q) || q.Answer(w.choice) == "" || q.Answer(w.choice) != q.Answer(c.choice().Union(w.choice))
	})
}

// ask gets one more answer if a question is open. The caller has printed the questions, and must plan again after an answer,
// because it may raise others. ask fails without a terminal, or if the user cancels.
func (c *consent) ask(ctx context.Context, d cmdutil.Deps, questions []services.DataQuestion) (answered bool, err error) {
	first := slices.IndexFunc(questions, c.isOpen)
	if first < 0 {
		return false, nil
	}
	offers := c.offers(questions)
	if d.Keyboard == nil || len(offers) == 0 {
		var flags []string
		for _, w := range ways {
			if questions[first].Answer(w.choice) != "" {
				flags = append(flags, w.flag)
			}
		}
		text := "nothing has changed: " + output.OneLine(questions[first].Text)
		return false, failure.Unconfirmed.Errorf("%s", text+output.OrEmpty(len(flags) > 0, "; to go on, add "+strings.Join(flags, " or ")))
	}
	var words []string
	for _, w := range offers {
		words = append(words, w.word)
	}
	subject := "data"
	if offers[0].choice.Rerun || offers[0].choice.Skip { // These come last, so no other question is open.
		subject = "migration"
	}
	i, err := cmdutil.AskChoice(ctx, d, "What should happen to the "+subject+"?", words)
	if err != nil {
		return false, err
	}
	c.agreed = append(c.agreed, c.answeredBy(offers[i], questions)...)
	c.typed = c.typed.Union(offers[i].choice)
	return true, nil
}

// keptVolumes returns the volumes that a plan may have to move or to restore.
func keptVolumes(plan *services.Plan) (names []string) {
	for _, q := range plan.Questions {
		if q.Keep != "" {
			names = append(names, q.Volume)
		}
	}
	return names
}
