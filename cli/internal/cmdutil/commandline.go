package cmdutil

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/readable"
)

// ClusterFlagsOf returns the values that the user has given to the ClusterFlags of cmd.
func ClusterFlagsOf(cmd *cobra.Command) (flags ClusterFlags) {
	flags.Master, _ = cmd.Flags().GetString("master")
	flags.Context, _ = cmd.Flags().GetString("context")
	flags.Team, _ = cmd.Flags().GetString("team")
	return flags
}

// WithTeam returns the user's command line for a shell, with --team in place of any that it has. The flag comes before the last
// trailing words, which belong to a program or follow "--". edits replaces some arguments, or with "" removes them.
func (p ProjectFlags) WithTeam(team string, trailing int, edits map[string]string) string {
	own := max(len(p.line)-trailing, 0)
	words := []string{"mezzo"}
	for i := 0; i < own; i++ {
		if p.line[i] == "--team" {
			i++
		} else if !strings.HasPrefix(p.line[i], "--team=") {
			words = append(words, p.line[i])
		}
	}
	words = slices.Concat(words, []string{"--team", team}, p.line[own:])
	flag, edits := len(words)-len(p.line[own:])-2, maps.Clone(edits)
	var quoted []string
	for i, word := range slices.Backward(words) { // An argument may also be the name of the command, which comes first.
		if next, isEdited := edits[word]; isEdited && i != flag+1 {
			delete(edits, word)
			if word = next; next == "" {
				continue
			}
		}
		quoted = append(quoted, readable.QuoteWord(word))
	}
	slices.Reverse(quoted)
	return strings.Join(quoted, " ")
}
