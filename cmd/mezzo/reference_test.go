package main

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"mezzo/internal/testenv"
)

var update = flag.Bool("update", false, "write docs/reference/commands.md")

// TestCommandReference checks that the reference lists each command, in the sections of `mezzo --help-all`.
func TestCommandReference(t *testing.T) {
	root := rootCommand(process{args: []string{"mezzo"}})
	var b strings.Builder
	for _, group := range root.Groups() {
		fmt.Fprintf(&b, "\n## %s\n\n| command | what it does | subcommands |\n|---|---|---|\n", strings.TrimSuffix(group.Title, ":"))
		for _, c := range root.Commands() {
			if c.GroupID == group.ID && !c.Hidden {
				b.WriteString(testenv.TableRow("`"+c.Name()+"`", c.Short, strings.Join(subcommands(c, ""), ", ")))
			}
		}
	}
	testenv.Generated(t, "../../docs/reference/commands.md", "./cmd/mezzo", b.String()+"\n", *update)
}

// subcommands returns the names of all commands below c, in backticks. A noun lists when it stands alone, so `ls` is left out.
// internal/lint reads these names from the page.
func subcommands(c *cobra.Command, prefix string) (names []string) {
	for _, sub := range c.Commands() {
		if !sub.Hidden && sub.Name() != "ls" {
			names = append(names, "`"+prefix+sub.Name()+"`")
			names = append(names, subcommands(sub, prefix+sub.Name()+" ")...)
		}
	}
	return names
}
