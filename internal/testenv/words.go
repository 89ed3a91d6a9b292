package testenv

import (
	"regexp"
	"strings"
)

// mesosWord matches the words of Mesos, and the role * in a cell of a table.
// test/integration/browser/specs/words.spec.ts has the same list.
var mesosWord = regexp.MustCompile(`(?i:framework|\boffer|principal|\brole|executor|sandbox|mesos|slave|revocable)|` +
	`TASK_|REASON_|1\.11\.0|  \*(  |$)`)

// MesosWords returns the lines of text that have a word of Mesos. A person with an application should never read one.
func MesosWords(text string) (lines []string) {
	for line := range strings.SplitSeq(text, "\n") {
		if mesosWord.MatchString(line) {
			lines = append(lines, line)
		}
	}
	return lines
}
