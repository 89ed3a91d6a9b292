package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"mezzo/cli"
)

// oldCommands lists the top-level commands from before release 0.3.0, which still accepts them all.
const oldCommands = `acl agent agents attach authority backup cleanup completion config context cp describe doctor down drain exec
	explain frameworks image init jobs join kill kubeconfig limits local login logout logs master mpirun network
	port-forward prepare-shutdown profile ps pull queue quota recover registry releases replog repository restart
	roles rollback run scale secret services start state stop team token top ui up usage user variables version
	volumes webhooks weights whoami`

// TestOldCommandsExist checks that no command of the last release is lost, even if its line in cli.Renamed is deleted.
func TestOldCommandsExist(t *testing.T) {
	for name := range strings.FieldsSeq(oldCommands) {
		if code, out := output("mezzo " + name + " --help"); code != 0 || !strings.Contains(out, " "+name) {
			t.Errorf("mezzo %s --help: exit code %d:\n%s", name, code, out)
		}
	}
}

// TestOldSpellings checks that each old spelling reaches the same command as the current one, and so does each subcommand. A
// command's help contains its full name, so equal help texts mean the same command.
func TestOldSpellings(t *testing.T) {
	root := rootCommand(process{})
	for old, current := range cli.Renamed {
		target, rest, _ := root.Find(strings.Fields(current))
		if err := target.ParseFlags(rest); err != nil || target.Flags().NArg() > 0 {
			t.Fatalf("mezzo %s is no command: %v", current, err)
		}
		if c, _, _ := root.Find(strings.Fields(old)); c.CommandPath() == "mezzo "+old {
			t.Errorf("mezzo %s is still a command of its own", old)
		}
		subcommands := []string{""}
		walkCommands(target, func(_ string, c *cobra.Command) {
			subcommands = append(subcommands, strings.TrimPrefix(c.CommandPath(), target.CommandPath()))
		})
		for _, sub := range subcommands {
			code, got := output("mezzo " + old + sub + " --help")
			if _, want := output("mezzo " + current + sub + " --help"); code != 0 || got != want {
				t.Errorf("mezzo %s%s --help: exit code %d, and not the help of mezzo %s%[2]s:\n%[5]s", old, sub, code, current, got)
			}
		}
	}
}

// TestRespell checks the places in which an old spelling can stand, and those in which the same word is an argument.
func TestRespell(t *testing.T) {
	for line, want := range map[string]string{
		"quotas ls":                           "roles quota ls",
		"--team state webhook rm usage":       "team webhooks --team state rm usage",
		"replog --master h1:5050 status":      "admin replog --master h1:5050 status",
		"prepare-shutdown -- --config=backup": "admin prepare-shutdown -- --config=backup",
		"volume --team=a unprotect -a":        "volumes protect --off --team=a -a",
		"volumes unpin data":                  "volumes pin --off data",
		"help backup create":                  "help admin backup create",
		"help volumes unpin":                  "help volumes pin",
		"__complete quota se":                 "__complete roles quota se",
		"__complete quota":                    "__complete quota",
		"run backup":                          "run backup",
		"logs --team backup registry":         "logs --team backup registry",
		"volumes pin unpin":                   "volumes pin unpin",
		"admin backup create state":           "admin backup create state",
	} {
		if got := cli.Respell(rootCommand(process{}), strings.Fields(line)); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s: got %q, want %s", line, got, want)
		}
	}
}

// TestTyposOfOldSpellings checks that a mistyped old command leads to its current spelling, and not to its opposite.
func TestTyposOfOldSpellings(t *testing.T) {
	for line, want := range map[string]string{
		"volumes unprotec x": "`mezzo volumes protect --off`",
		"bakup":              "`mezzo admin backup`",
		"get quota":          "`mezzo roles quota`",
		"image login":        "`mezzo image registry login REGISTRY`",
	} {
		c, rest, _ := rootCommand(process{}).Find(strings.Fields(line))
		if err := c.ValidateArgs(rest); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want a hint at %s", line, err, want)
		}
	}
}

// TestPreviewFlag checks that no command shows --plan, and that each command with --dry-run accepts that old name.
func TestPreviewFlag(t *testing.T) {
	var previews []string
	walkCommands(rootCommand(process{}), func(name string, c *cobra.Command) {
		if f := c.Flags().Lookup("plan"); f != nil && f.Name == "dry-run" {
			previews = append(previews, name)
		} else if f != nil {
			t.Errorf("mezzo %s: name the flag --dry-run", name)
		}
	})
	if !slices.Contains(previews, "up") || !slices.Contains(previews, "volumes adopt") {
		t.Errorf("only these commands accept --plan: %q", previews)
	}
}
