package cmdutil

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// HelpAllFlag prints all commands or flags, where --help prints only the most important.
const HelpAllFlag = "help-all"

// helpColumns is the width at which the descriptions of flags are wrapped.
const helpColumns = 100

// FlagGroup is a list of flags in a help text. The manual pages need a Title that ends with "flags:".
type FlagGroup struct {
	Title string
	Names string // separated by spaces, in the order of the list
}

// FullHelp is what --help-all prints for a command that has too many flags for --help.
type FullHelp struct {
	Long, Example string
	Groups        []FlagGroup // flags that are in no group are listed last
}

// SplitHelp makes --help list only the common flags of c, and adds --help-all, which prints the full help. It marks no flag as
// hidden, so the shell still completes all of them.
func SplitHelp(c *cobra.Command, common string, full FullHelp) {
	all := false
	c.Flags().BoolFunc(HelpAllFlag, "print the full help, with all flags", func(string) error {
		all = true
		return c.Flags().Set("help", "true")
	})
	c.SetHelpFunc(func(c *cobra.Command, _ []string) {
		const layout = "%s\n\nUsage:\n  %s\n\nExamples:\n%s\n"
		w := c.OutOrStdout()
		if !all {
			fmt.Fprintf(w, layout, c.Long, c.UseLine(), c.Example)
			printFlags(w, c, "Common flags:", strings.Fields(common))
			fmt.Fprintf(w, "\n`%s --%s` explains the details, and lists all flags by subject.\n", c.CommandPath(), HelpAllFlag)
			return
		}
		fmt.Fprintf(w, layout, full.Long, c.UseLine(), full.Example)
		listed := map[string]bool{}
		for _, g := range full.Groups {
			names := strings.Fields(g.Names)
			printFlags(w, c, g.Title, names)
			for _, name := range names {
				listed[name] = true
			}
		}
		var others []string
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if !listed[f.Name] {
				others = append(others, f.Name)
			}
		})
		printFlags(w, c, "Other flags:", others)
	})
}

// PlainSwitch makes the help show a flag without a value as `--detach`, where pflag would write `--detach[=true|false]`.
func PlainSwitch(f *pflag.Flag) {
	if f.Value.Type() == "bool" {
		f.Value = struct{ pflag.Value }{f.Value} // hides the method IsBoolFlag
	}
}

// printFlags prints a heading, and the flags of c that have these names.
func printFlags(w io.Writer, c *cobra.Command, title string, names []string) {
	list := pflag.NewFlagSet(title, pflag.ContinueOnError)
	list.SortFlags = false
	for _, name := range names {
		flag := *c.Flags().Lookup(name)
		flag.Usage = strings.ReplaceAll(flag.Usage, "\n", " ")
		PlainSwitch(&flag)
		list.AddFlag(&flag)
	}
	fmt.Fprintf(w, "\n%s\n%s", title, list.FlagUsagesWrapped(helpColumns))
}
