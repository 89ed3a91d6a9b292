package main

import (
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"mezzo/access/authority"
	"mezzo/cli"
	"mezzo/internal/flags"
	"mezzo/internal/testenv"
)

var update = flag.Bool("update", false, "write docs/reference/commands.md and docs/reference/settings.md")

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
	var renamed []string
	for _, old := range slices.Sorted(maps.Keys(cli.Renamed)) {
		renamed = append(renamed, "`"+old+"` (`"+cli.Renamed[old]+"`)")
	}
	b.WriteString("\n## Old spellings\n\nThese old spellings still work; the current ones are in parentheses: " +
		strings.Join(renamed, ", ") + ".\n")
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

// TestSettingsReference checks that the reference lists each flag of the daemons. A flag that is the same in both has one row.
func TestSettingsReference(t *testing.T) {
	master, agent := settingRows(newDaemon(process{}, authority.Master).flags), settingRows(newDaemon(process{}, authority.Agent).flags)
	var both []string
	for _, row := range master {
		if slices.Contains(agent, row) {
			both = append(both, row)
		}
	}
	inBoth := func(row string) bool { return slices.Contains(both, row) }
	table := func(title string, rows []string) string {
		return "\n## " + title + "\n\n| flag, and its default | meaning |\n|---|---|\n" + strings.Join(rows, "")
	}
	text := table("Masters and agents", both) + table("Masters", slices.DeleteFunc(master, inBoth)) +
		table("Agents", slices.DeleteFunc(agent, inBoth))
	text += "\n## Removed settings\n\n| setting | what mezzo does now |\n|---|---|\n"
	for _, name := range slices.Sorted(maps.Keys(removedSettings)) {
		text += testenv.TableRow("`"+name+"`", removedSettings[name])
	}
	testenv.Generated(t, "../../docs/reference/settings.md", "./cmd/mezzo", text+"\n", *update)
}

// details matches what a row leaves out of a help text: the sentences after the first, and an example.
var details = regexp.MustCompile(`(\. |\.$|, as ["{]|, separated by ).*`)

// settingRows returns a row for each flag, with the beginning of its help.
func settingRows(s *flags.Set) (rows []string) {
	defaults := s.Values()
	delete(defaults, "hostname") // it depends on the machine
	for _, name := range s.Names() {
		setting := name
		if defaults[name] != "" {
			setting += "=" + defaults[name]
		}
		rows = append(rows, testenv.TableRow("`"+setting+"`", details.ReplaceAllString(s.Help(name), "")))
	}
	return rows
}
