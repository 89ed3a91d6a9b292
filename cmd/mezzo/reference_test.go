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
		fmt.Fprintf(&b, "\n## %s\n\n| command | what it does |\n|---|---|\n", strings.TrimSuffix(group.Title, ":"))
		for _, c := range root.Commands() {
			if c.GroupID == group.ID {
				b.WriteString(commandRows(c))
			}
		}
	}
	// These rows have no backticks, because internal/lint takes each row that begins with one for a command.
	b.WriteString("\n## Old spellings\n\nThese spellings still work, and so does `--plan` for `--dry-run`. " +
		"`rollback --to` is now `--release`; for a single service, `--to` still takes the `version` of the JSON API.\n\n" +
		"| old | current |\n|---|---|\n")
	for _, old := range slices.Sorted(maps.Keys(cli.Renamed)) {
		b.WriteString(testenv.TableRow(old, "`"+cli.Renamed[old]+"`"))
	}
	testenv.Generated(t, "../../docs/reference/commands.md", "./cmd/mezzo", b.String()+"\n", *update)
}

// commandRows returns the rows of c and its subcommands. A noun lists when it stands alone, so its `ls` needs no row.
func commandRows(c *cobra.Command) string {
	if c.Hidden || c.Name() == "ls" {
		return ""
	}
	use := strings.TrimPrefix(c.Parent().CommandPath()+" "+strings.ReplaceAll(c.Use, " [flags]", ""), "mezzo ")
	rows := testenv.TableRow("`"+use+"`", c.Short)
	for _, sub := range c.Commands() {
		rows += commandRows(sub)
	}
	return rows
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
