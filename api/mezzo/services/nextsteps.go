package services

import "strings"

// NextSteps says what the caller can do about a one-off job, an array or a gang whose results are incomplete. The leader has checked
// each command against the job's state and the caller's permissions. The commands of a list work in their order.
type NextSteps struct {
	// Failed is for the elements that have failed, or were killed or dropped. Lost is for those that may have succeeded unseen, and
	// Unfinished for those that wait or run. A single job counts as one element. A list is empty if there is no such element.
	Failed     []NextStep `json:"failed,omitempty"`
	Lost       []NextStep `json:"lost,omitempty"`
	Unfinished []NextStep `json:"unfinished,omitempty"`
	// Gone applies if the results of a succeeded element are gone, and Unreachable if its machine does not answer. Only the agents know
	// whether either is the case.
	Gone        []NextStep `json:"gone,omitempty"`
	Unreachable []NextStep `json:"unreachable,omitempty"`
}

// NextStep is a command of the CLI, or the reason why no command would work.
type NextStep struct {
	// Command is the command line without "mezzo" and without its last argument, such as "queue retry --force". Job is that argument: the
	// ID of this job, of one of its elements, or of a prerequisite. Both are empty if no command would work.
	Command string `json:"command,omitempty"`
	Job     string `json:"job,omitempty"`
	// Text says what the command does, such as "runs them again". Without a command, it is a whole clause.
	Text string `json:"text"`
}

// DescribeSteps returns one sentence for a list of steps. argument returns how a command line names the job with an ID.
func DescribeSteps(steps []NextStep, argument func(id string) string) string {
	var parts []string
	for _, s := range steps {
		if s.Command != "" {
			s.Text = "`mezzo " + s.Command + " " + argument(s.Job) + "` " + s.Text
		}
		parts = append(parts, s.Text)
	}
	return strings.Join(parts, ", and ")
}
