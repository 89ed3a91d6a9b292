// Command manpages writes a manual page for each command of mezzo.
//
//	manpages PROGRAM DIR
//
// It converts what `PROGRAM COMMAND --help-all` prints, so the pages can't differ from the help. Cobra's own generator
// would link a Markdown library into mezzo, and does not know the flags of the daemons.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	err := errors.New("usage: manpages PROGRAM DIR")
	if len(os.Args) == 3 {
		err = write(os.Args[1], os.Args[2], nil, "a cluster manager for containers")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "manpages:", err)
		os.Exit(1)
	}
}

// write writes the page of one command, such as {"team", "add"}, and those of all commands below it.
func write(program, dir string, command []string, summary string) error {
	helpFlag := "--help-all"
	if len(command) > 0 && command[0] == "completion" { // Cobra adds this command, without mezzo's flags
		helpFlag = "--help"
	}
	help, err := output(program, slices.Concat(command, []string{helpFlag})...)
	if err != nil {
		return err
	}
	p := parse(slices.Concat([]string{"mezzo"}, command), summary, help)
	if len(command) == 0 {
		if p.subcommands, err = topCommands(program); err != nil {
			return err
		}
	}
	if err := os.WriteFile(filepath.Join(dir, strings.Join(p.command, "-")+".1"), []byte(p.roff()), 0o644); err != nil {
		return err
	}
	for _, sub := range p.subcommands {
		if err := write(program, dir, slices.Concat(command, []string{sub.term}), sub.text); err != nil {
			return err
		}
	}
	return nil
}

// topCommands returns the commands at the top level, each with its own summary. They share lines in the help, so it reads
// the completions that a shell would get.
func topCommands(program string) (commands []item, err error) {
	completions, err := output(program, "__complete", "")
	for line := range strings.SplitSeq(completions, "\n") {
		if name, summary, found := strings.Cut(line, "\t"); found && name != "help" {
			commands = append(commands, item{name, summary})
		}
	}
	return commands, err
}

// output runs the program, and returns its stdout.
func output(program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	cmd.Env = []string{} // the help must not depend on the builder's variables or logins
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", cmd, err)
	}
	return string(out), nil
}
