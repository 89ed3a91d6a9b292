package run

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/internal/cmdutil"
	"mezzo/containerizer/dockerrun"
	"mezzo/internal/bundle"
)

// applyVolumes gives t the mounts of --volume.
func (s *taskSpec) applyVolumes(t *spec.Task) error {
	for _, v := range s.volumes {
		rest, readOnly := strings.CutSuffix(strings.TrimSuffix(v, ":rw"), ":ro")
		source, target, hasSource := strings.Cut(rest, ":")
		m := spec.Mount{Kind: spec.VolumeMount, Source: source, Target: path.Clean(target), ReadOnly: readOnly}
		if path.IsAbs(source) {
			m.Kind, m.Source = spec.HostMount, path.Clean(source)
		}
		if !hasSource && s.image != "" {
			m = spec.Mount{Kind: spec.AnonymousMount, Target: path.Clean(source), ReadOnly: readOnly}
		}
		if !path.IsAbs(m.Target) || strings.Contains(m.Target, ":") || m.Kind == spec.VolumeMount && dockerrun.CheckVolumeName(source) != nil {
			return failure.Invalid.Errorf("--volume %q: want /host/path:/container/path or NAME:/container/path, "+
				"with :ro at the end to mount it read-only; --bundle uploads files of this machine", v)
		}
		t.Mounts = append(t.Mounts, m)
	}
	return nil
}

// bundleSpec is the flag --bundle of `mezzo run`.
type bundleSpec struct {
	flags    []string          // its values, SOURCE:TARGET[:seed]
	archives []*bundle.Archive // set by pack
	isKey    bundle.KeyTest    // for pack; may be nil
}

// pack reads the files, and gives t the mounts that name them. t must have its volumes.
func (b *bundleSpec) pack(t *spec.Task) error {
	for _, flag := range b.flags {
		paths, isSeed := strings.CutSuffix(flag, ":seed")
		source, target, _ := strings.Cut(strings.TrimSuffix(paths, ":ro"), ":")
		if source == "" || target == "" || strings.Contains(target, ":") {
			return failure.Invalid.Errorf("--bundle %q: want SOURCE:TARGET or SOURCE:TARGET:seed, as in ./conf:/etc/app", flag)
		}
		a, err := bundle.PackProject(source, bundle.ProjectOptions{MountPoints: b.mountPointsIn(path.Clean(target), t), IsKey: b.isKey})
		if err != nil {
			return fmt.Errorf("--bundle: %w", err)
		}
		b.archives = append(b.archives, a)
		digest, target := a.Bundle.Digest.String(), path.Clean(target)
		seeded := slices.IndexFunc(t.Mounts, func(m spec.Mount) bool { return m.Kind == spec.VolumeMount && m.Target == target })
		switch {
		case !isSeed:
			t.Mounts = append(t.Mounts, spec.Mount{Kind: spec.BundleMount, Bundle: digest, Subpath: a.Bundle.Path, Target: target})
		case seeded < 0 || a.Bundle.Path != "":
			return failure.Invalid.Errorf("--bundle %q: a seed is a directory that fills a volume; add -v NAME:%s", flag, target)
		default:
			t.Mounts[seeded].Bundle = digest
		}
	}
	return nil
}

// mountPointsIn returns the relative paths below dir at which t, or another bundle, mounts something.
func (b *bundleSpec) mountPointsIn(dir string, t *spec.Task) (below []string) {
	add := func(targetAndOptions string) {
		target, _, _ := strings.Cut(targetAndOptions, ":")
		if name, ok := strings.CutPrefix(path.Clean(target), dir+"/"); ok {
			below = append(below, name)
		}
	}
	for _, flag := range b.flags {
		_, rest, _ := strings.Cut(flag, ":")
		add(rest)
	}
	for _, m := range t.Mounts {
		add(m.Target)
	}
	for _, f := range t.SecretFiles {
		add(f.Target)
	}
	for _, o := range t.Options {
		if o.Key == "tmpfs" {
			add(o.Value)
		}
	}
	return below
}

// upload sends the packed files to the masters.
func (b *bundleSpec) upload(ctx context.Context, out *console) error {
	c := out.op.Uploads()
	c.Report = nil // stderr belongs to the task, and a bundle is small
	for _, a := range b.archives {
		cmdutil.ReportLeftOut(a, out.progress, out.warn)
		if err := c.Bundle(ctx, a); err != nil {
			return err
		}
	}
	return nil
}
