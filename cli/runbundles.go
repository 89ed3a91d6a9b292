package cli

import (
	"context"
	"fmt"
	"strings"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/bundle"
)

// bundleSpec is the flag --bundle of `mezzo run`.
type bundleSpec struct {
	flags    []string          // its values, SOURCE:TARGET[:seed]
	archives []*bundle.Archive // set by pack
}

// pack reads the files, and returns the volumes that name them.
func (b *bundleSpec) pack() (volumes []*v1.Volume, err error) {
	for _, flag := range b.flags {
		paths, isSeed := strings.CutSuffix(flag, ":seed")
		source, target, _ := strings.Cut(strings.TrimSuffix(paths, ":ro"), ":")
		if source == "" || target == "" || strings.Contains(target, ":") {
			return nil, fmt.Errorf("--bundle %q: want SOURCE:TARGET or SOURCE:TARGET:seed, as in ./conf:/etc/app", flag)
		}
		a, err := bundle.Pack(source, bundle.Options{})
		if err != nil {
			return nil, fmt.Errorf("--bundle: %w", err)
		}
		b.archives = append(b.archives, a)
		if isSeed {
			volumes = append(volumes, a.Bundle.Seed(target))
		} else {
			volumes = append(volumes, a.Bundle.Mount(target))
		}
	}
	return volumes, nil
}

// upload sends the packed files to the masters.
func (b *bundleSpec) upload(ctx context.Context, op *operator) error {
	c := op.uploads()
	c.Report = nil // stderr belongs to the task, and a bundle is small
	for _, a := range b.archives {
		if err := c.Bundle(ctx, a); err != nil {
			return err
		}
	}
	return nil
}
