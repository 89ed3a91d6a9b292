package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/cli/internal/cmdutil"
)

// Renamed maps the old spelling of a command to its current one.
var Renamed = cmdutil.Renamed

// renamedFlags maps the old name of a flag to its current one, in all commands.
var renamedFlags = map[string]string{"plan": "dry-run"}

// Respell returns a command line with the current spelling of its command. For example, `--team=a quota ls` becomes
// `roles quota --team=a ls`. It also respells the command after `help`, and in a shell's request for completions.
func Respell(root *cobra.Command, args []string) []string {
	switch {
	case len(args) < 2:
	case args[0] == "help":
		// A current spelling may contain a flag, which the help command lacks.
		current := slices.Concat(args[:1], Respell(root, args[1:]))
		return slices.DeleteFunc(current, func(word string) bool { return strings.HasPrefix(word, "--") && !slices.Contains(args, word) })
	case args[0] == cobra.ShellCompRequestCmd || args[0] == cobra.ShellCompNoDescRequestCmd:
		last := len(args) - 1 // the user is still typing this word
		return slices.Concat(args[:1], Respell(root, args[1:last]), args[last:])
	}
	// Cobra knows which words are the values of flags. So let it search the tree, with a placeholder for each old spelling.
	placeholders := map[*cobra.Command][]string{}
	for oldText, currentText := range Renamed {
		old, current := strings.Fields(oldText), strings.Fields(currentText)
		placeholder := &cobra.Command{Use: old[len(old)-1]}
		if target, _, _ := root.Find(current); target.Name() == placeholder.Name() {
			placeholder.Aliases = target.Aliases // such as the singular
		}
		parent, _, _ := root.Find(old[:len(old)-1])
		parent.AddCommand(placeholder)
		defer parent.RemoveCommand(placeholder)
		placeholders[placeholder] = current
	}
	if found, rest, _ := root.Find(args); placeholders[found] != nil {
		return slices.Concat(placeholders[found], rest)
	}
	return args
}
