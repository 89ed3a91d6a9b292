package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"mezzo/internal/testenv"
)

// forApplications are the commands of a person with an application. The others are for operators and the authors of frameworks.
var forApplications = strings.Fields("up down services jobs scale restart rollback volumes secret image network ui " +
	"run ps top describe logs attach exec cp port-forward kill login logout whoami context team local")

// TestHelpHasNoMesosWords checks the help of these commands, and of all commands below them. TestNoMesosWords in
// test/integration/services checks what they print.
func TestHelpHasNoMesosWords(t *testing.T) {
	check := func(line string) {
		_, help := output(line)
		for _, found := range testenv.MesosWords(help) {
			t.Errorf("%s: %s", line, found)
		}
	}
	check("mezzo --help")
	walkCommands(rootCommand(process{}), func(name string, _ *cobra.Command) {
		if slices.Contains(forApplications, strings.Fields(name)[0]) {
			check("mezzo " + name + " --help")
		}
	})
}
