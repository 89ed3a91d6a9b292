package main

import (
	"errors"
	"os"
	"os/exec"
	"slices"
)

// runQuick runs the part of the packages' tests that belongs to `make test`, and lists all others in the file rest.
func runQuick(t *tally, packages []*goPackage, rest string, flags []string) error {
	var quick []string
	var unbuilt []test
	for _, p := range packages {
		if p.isQuick() {
			quick = append(quick, p.ImportPath)
			t.expected++
		} else {
			unbuilt = append(unbuilt, test{pkg: p.ImportPath})
		}
	}
	cmd := exec.Command("go", slices.Concat([]string{"test", "-json", "-vet=off"}, flags, slowestFirst(quick))...)
	cmd.Env = append(os.Environ(), "MEZZO_TEST_QUICK=1")
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	t.read(events)
	return errors.Join(cmd.Wait(), t.finish(), writeRest(rest, append(unbuilt, t.left...)))
}
