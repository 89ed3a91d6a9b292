package cmdutil

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/internal/sorted"
)

// Renamed maps the old spelling of a command to its current one. Scripts and systemd units use the old spellings, so they
// keep working, but the help does not list them. Subcommands follow their parent: `quota set` is `roles quota set`.
var Renamed = map[string]string{
	"authority":         "admin authority",
	"backup":            "admin backup",
	"cleanup":           "admin cleanup",
	"explain":           "frameworks explain",
	"job":               "queue",
	"jobs":              "queue",
	"kubeconfig":        "context kubeconfig",
	"limits":            "admin limits",
	"prepare-shutdown":  "admin prepare-shutdown",
	"profile":           "admin profile",
	"quota":             "roles quota",
	"registry":          "image registry",
	"replog":            "admin replog",
	"repository":        "admin repository",
	"state":             "admin state",
	"usage":             "team usage",
	"volumes unpin":     "volumes pin --off",
	"volumes unprotect": "volumes protect --off",
	"webhooks":          "team webhooks",
	"weights":           "roles weights",
}

// oldSubcommands returns the names that c's subcommands had before they were renamed or moved.
func oldSubcommands(c *cobra.Command) (names []string) {
	for _, old := range sorted.Keys(Renamed) {
		if name, ok := strings.CutPrefix(c.Root().Name()+" "+old, c.CommandPath()+" "); ok && !strings.Contains(name, " ") {
			names = append(names, name)
		}
	}
	return names
}

// currentSpelling returns the command line of one of c's subcommands, which may be one of oldSubcommands.
func currentSpelling(c *cobra.Command, name string) string {
	program, words, _ := strings.Cut(c.CommandPath()+" "+name, " ")
	return program + " " + cmp.Or(Renamed[words], words)
}
