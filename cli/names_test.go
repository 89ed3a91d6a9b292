package cli

import (
	"maps"
	"regexp"
	"slices"
	"testing"

	"github.com/spf13/cobra"
)

// TestNameRules checks that each command whose usage names something of a team has a rule, and that each rule has a command.
func TestNameRules(t *testing.T) {
	creates := []string{"up", "pull", "mpirun", "volumes import"} // Each team may have its own thing with such a name.
	takesName := regexp.MustCompile(`\b(SERVICE|PROJECT|TASK|JOB|VOLUME)\b`)
	unused := maps.Clone(nameRules)
	var visit func(commands []*cobra.Command)
	visit = func(commands []*cobra.Command) {
		for _, c := range commands {
			name := c.CommandPath()
			if takesName.MatchString(c.Use) && nameRules[name] == nil && !slices.Contains(creates, name) {
				t.Errorf("`mezzo %s` takes a name; add it to nameRules", name)
			}
			delete(unused, name)
			visit(c.Commands())
		}
	}
	visit(Commands(Deps{}))
	for name := range unused {
		t.Errorf("nameRules has %q, which is no command", name)
	}
}
