package logs

import (
	"context"
	"strings"

	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// checkSearchLines is how far back in a log the functions below look for a failed check.
const checkSearchLines = 2000

// LastCheck returns what the latest failed check of a task has printed, with its exit status. The result is empty if the end of the
// task's log has no such line, or if the user may not read that log.
func LastCheck(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, fullID string) string {
	text, _ := LastOutput(ctx, d, op, fullID, checkSearchLines) // the output is only a hint
	return lastCheckIn(text)
}

// lastCheckIn returns the rest of the last line that an agent has written about a failed check.
//
//mezzo:readstext only to choose a line of a log for display
func lastCheckIn(log string) (found string) {
	for line := range strings.Lines(log) {
		if _, rest, ok := strings.Cut(line, services.CheckLogPrefix); ok {
			found = strings.TrimSpace(rest)
		}
	}
	return found
}

// WhyFailed returns the lines of a task's log that usually explain its failure: the last ten, and before them the latest failed check,
// if they don't include it. The result is empty if the log can't be read.
func WhyFailed(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, fullID string) string {
	text, _ := LastOutput(ctx, d, op, fullID, checkSearchLines) // the output is only a hint
	end := output.LastLines(text, 10)
	if check := lastCheckIn(text); check != "" && lastCheckIn(end) == "" {
		return services.CheckLogPrefix + check + "\n…\n" + end
	}
	return end
}
