package sim

import (
	"fmt"
	"slices"
	"strings"
)

// Story is what happens to a cluster. Its text begins with a line such as "seed 7 machines 3", and has one step on
// each further line. A line that begins with # is a comment.
type Story struct {
	Seed     uint64 // decides the delays, the IDs and the winners of elections
	Machines int
	Steps    []Step
}

// Step is the name of an operation, and its arguments. The table in operation.go lists the operations.
type Step []string

func (s Step) String() string { return strings.Join(s, " ") }

const headerFormat = "seed %d machines %d"

func (s Story) String() string {
	text := fmt.Sprintf(headerFormat+"\n", s.Seed, s.Machines)
	for _, step := range s.Steps {
		text += step.String() + "\n"
	}
	return text
}

// has reports whether the story has a step with one of some operations.
func (s Story) has(operations ...string) bool {
	return slices.ContainsFunc(s.Steps, func(step Step) bool { return slices.Contains(operations, step[0]) })
}

// Parse reads the text of a story. Play reports invalid steps.
func Parse(text string) (s Story, err error) {
	for line := range strings.Lines(text) {
		switch words := strings.Fields(line); {
		case len(words) == 0 || strings.HasPrefix(words[0], "#"):
		case s.Machines > 0:
			s.Steps = append(s.Steps, words)
		default:
			if _, err := fmt.Sscanf(Step(words).String(), headerFormat, &s.Seed, &s.Machines); err != nil {
				return s, fmt.Errorf("read the line %q as \"seed N machines N\": %w", line, err)
			}
		}
	}
	if s.Machines < 1 {
		return s, fmt.Errorf("the story has %d machines", s.Machines)
	}
	return s, nil
}
