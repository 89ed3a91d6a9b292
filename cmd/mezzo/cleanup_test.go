package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
)

// TestCleanupAfterFailure checks which steps are left out after one has failed. The real steps would change this machine.
func TestCleanupAfterFailure(t *testing.T) {
	for broken, want := range map[string][]string{
		"tasks":      nil,
		"cgroups":    {"apparmor"},
		"cpusets":    {"files"},
		"forwarding": {"nftables", "files"},
		"devices":    {"nftables"},
	} {
		var c cleanup
		var skipped []string
		steps := c.steps()
		for i, step := range steps {
			skipped = append(skipped, step.name)
			steps[i].undo = func(context.Context) ([]string, error) {
				skipped = slices.DeleteFunc(skipped, func(name string) bool { return name == step.name })
				if step.name == broken {
					return nil, errors.New("broken")
				}
				return nil, nil
			}
		}
		err := c.run(t.Context(), process{stdout: io.Discard}, steps, false /* asJSON */)
		if err == nil || !slices.Equal(skipped, want) {
			t.Errorf("after %s has failed: left out %v with the error %v, want %v and an error", broken, skipped, err, want)
		}
	}
}
