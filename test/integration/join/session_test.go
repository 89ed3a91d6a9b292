package join

import (
	"regexp"
	"strings"
	"testing"
)

// step is a command of a page, and the output that the page shows below it.
type step struct {
	host    string // the prompt before the $; empty for a member's computer
	command string
	shown   []string
}

var promptPattern = regexp.MustCompile(`^(\w*)\$ (.*)`)

// parseSession splits a block into its steps. Lines before the first prompt become a step without a command. A backslash
// at the end of a line continues that line.
func parseSession(block string) (steps []step) {
	for line := range strings.Lines(strings.ReplaceAll(block, "\\\n", "")) {
		line = strings.TrimSpace(line)
		if m := promptPattern.FindStringSubmatch(line); m != nil {
			steps = append(steps, step{host: m[1], command: m[2]})
			continue
		}
		if len(steps) == 0 {
			steps = []step{{}}
		}
		last := &steps[len(steps)-1]
		last.shown = append(last.shown, line)
	}
	return steps
}

// missing returns the first shown line that the output lacks, or "". A word with a digit, such as an age or a host, stands for any
// word, and … for any text. The order of lines does not count, because stdout and stderr arrive apart.
func (s step) missing(output string) string {
	for _, line := range s.shown {
		words := strings.Fields(line)
		for i, word := range words {
			if strings.ContainsAny(word, "0123456789") {
				words[i] = `\S+`
			} else {
				words[i] = strings.ReplaceAll(regexp.QuoteMeta(word), "…", ".*")
			}
		}
		if !regexp.MustCompile(`(?m)^[ \t]*` + strings.Join(words, `[ \t]+`) + `[ \t\r]*$`).MatchString(output) {
			return line
		}
	}
	return ""
}

func TestSessions(t *testing.T) {
	steps := parseSession("    $ true\n    h1$ mezzo agents\n    h2  ACTIVE  …\n    …\n")
	if len(steps) != 2 || steps[0].host != "" || steps[1].host != "h1" || steps[1].command != "mezzo agents" {
		t.Fatalf("got the steps %q", steps)
	}
	for output, matches := range map[string]bool{
		"HOST STATE\nh3 ACTIVE 2/4 8GiB\n": true, "h2 DRAINED 2/4\n": false, "h2 INACTIVE 2/4\n": false, "h2\nACTIVE 2/4\n": false, "": false,
	} {
		if line := steps[1].missing(output); (line == "") != matches {
			t.Errorf("the output %q lacks the line %q; want a match: %v", output, line, matches)
		}
	}
}
