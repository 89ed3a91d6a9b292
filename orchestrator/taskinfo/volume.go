package taskinfo

import (
	"cmp"
	"encoding/json"
	"errors"
	"path"
	"slices"
	"strings"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/shares"
	"mezzo/api/mezzo/uploads"
	"mezzo/containerizer/dockerrun"
	"mezzo/orchestrator/core/effect"
)

// volumes returns the task's mounts and secret files. Anonymous volumes are options of docker run instead.
func (l *Launch) volumes() (all []*v1.Volume, err error) {
	for _, m := range l.Service.Task.Mounts {
		v := &v1.Volume{ContainerPath: &m.Target, Mode: v1.Volume_RW.Enum()}
		if m.ReadOnly {
			v.Mode = v1.Volume_RO.Enum()
		}
		switch m.Kind {
		case spec.VolumeMount:
			m.Source = l.volumeName(m.Source)
			v.Source = l.namedVolume(m)
			all = append(all, v)
			err = errors.Join(err, inField(m.Target, dockerrun.CheckVolumeName(m.Source)))
		case spec.HostMount:
			v.HostPath = &m.Source
			all = append(all, v)
		case spec.ShareMount:
			share, shareErr := shares.New(m.Source, m.Options, m.Subpath)
			v.Source = share.Source()
			all = append(all, v)
			err = errors.Join(err, inField(m.Target, shareErr))
		case spec.BundleMount, spec.AnonymousMount:
		}
		if m.Bundle == "" {
			continue
		}
		b, bundleErr := bundleOf(m)
		err = errors.Join(err, inField(m.Target, bundleErr))
		if m.Kind == spec.BundleMount {
			all = append(all, b.Mount(m.Target))
		} else {
			all = append(all, b.Seed(m.Target))
		}
	}
	if digest := l.Service.Task.Directory; digest != "" {
		b, bundleErr := bundleOf(spec.Mount{Bundle: digest})
		all, err = append(all, b.Directory()), errors.Join(err, inField("directory", bundleErr))
	}
	for _, data := range l.Volumes {
		if data.Target != "" {
			source := l.namedVolume(spec.Mount{Source: data.Name})
			all = append(all, &v1.Volume{ContainerPath: &data.Target, Mode: v1.Volume_RW.Enum(), Source: source})
		}
	}
	for _, f := range l.Service.Task.SecretFiles {
		all = append(all, &v1.Volume{ContainerPath: &f.Target, Mode: v1.Volume_RO.Enum(), Source: &v1.Volume_Source{
			Type: v1.Volume_Source_SECRET.Enum(), Secret: l.Secret(f.Secret),
		}})
	}
	return all, err
}

// volumeName returns the name of the volume that the task gets for one in its spec.
func (l *Launch) volumeName(source string) string {
	if i := slices.IndexFunc(l.Volumes, func(v effect.Volume) bool { return v.Source == source }); i >= 0 {
		return l.Volumes[i].Name
	}
	return spec.ForSlot(source, l.Slot)
}

// labelData adds the label that names the data of the task's volumes.
func (l *Launch) labelData(add func(key, value string)) {
	claims := labels.DataClaims{Writer: l.Writer}
	for _, v := range l.Volumes {
		claims.Volumes = append(claims.Volumes, v.DataClaim)
	}
	if len(claims.Volumes) > 0 {
		text, _ := json.Marshal(claims) // It has nothing that JSON can't encode.
		add(labels.Data, string(text))
	}
}

// CheckVolumeName returns an errs.Invalid unless agents accept the name of a volume.
func CheckVolumeName(name string) error { return dockerrun.CheckVolumeName(name) }

func (l *Launch) namedVolume(m spec.Mount) *v1.Volume_Source {
	options := &v1.Parameters{}
	add := func(key, value string) {
		options.Parameter = append(options.Parameter, &v1.Parameter{Key: &key, Value: &value})
	}
	if m.NoCopy {
		add("nocopy", "")
	}
	if m.Subpath != "" {
		add("subpath", m.Subpath)
	}
	if slices.ContainsFunc(l.Volumes, func(v effect.Volume) bool { return v.Name == m.Source && v.Existing }) {
		add("create", "false")
	}
	return &v1.Volume_Source{
		Type: v1.Volume_Source_DOCKER_VOLUME.Enum(), DockerVolume: &v1.Volume_Source_DockerVolume{Name: &m.Source, DriverOptions: options},
	}
}

// labelAnonymous adds the labels with which the agent keeps a replica's anonymous volumes.
func (l *Launch) labelAnonymous(add func(key, value string)) {
	if l.OneOff || !l.Service.KeepsVolumes() {
		return
	}
	prefix := spec.AnonymousPrefix(l.Project, l.Service.Name, l.Slot)
	add(labels.KeepVolumes, prefix)
	if l.Service.SnapshotHook != nil { // It may be the only writer, and it runs only for volumes that have data.
		add(labels.KeepUnwritten, "true")
	}
	var kept, inImage []string
	for _, v := range l.Volumes {
		if rest, ok := strings.CutPrefix(v.Name, prefix); ok && v.Existing {
			kept = append(kept, rest)
		}
		if rest, ok := strings.CutPrefix(v.InImage, prefix); ok {
			inImage = append(inImage, rest)
		}
	}
	if len(inImage) > 0 {
		add(labels.ImageVolumes, strings.Join(inImage, " "))
	}
	if len(kept) > 0 {
		add(labels.KeptVolumes, strings.Join(kept, " "))
	}
}

// anonymousOptions returns the options for the anonymous volumes. The agent fills a new one from the image.
func (l *Launch) anonymousOptions() (options []spec.Option) {
	for _, m := range l.Service.Task.Mounts {
		if m.Kind != spec.AnonymousMount || slices.ContainsFunc(l.Volumes, func(v effect.Volume) bool { return v.Target == m.Target }) {
			continue
		}
		record := `type=volume,"target=` + strings.ReplaceAll(m.Target, `"`, `""`) + `"` // CSV, in which a path may have commas
		if m.ReadOnly {
			record += ",readonly"
		}
		if m.NoCopy {
			record += ",volume-nocopy"
		}
		options = append(options, spec.Option{Key: "mount", Value: record})
	}
	return options
}

// bundleOf returns the uploaded files of a mount that has some.
func bundleOf(m spec.Mount) (uploads.Bundle, error) {
	ref := m.Bundle
	if !uploads.IsBundle(ref) {
		ref = "bundle://" + ref
	}
	b, err := uploads.ParseBundle(ref)
	if m.Kind == spec.BundleMount && m.Subpath != "" {
		b.Path = path.Join(b.Path, m.Subpath)
	}
	return b, err
}

// imageName returns the reference by which an agent gets an image.
func imageName(i spec.Image) (string, error) {
	if i.Resolved != "" {
		i.Name += "@" + i.Resolved
	}
	if i.Digest == "" && !uploads.IsImage(i.Name) {
		return i.Name, nil
	}
	uploaded, err := uploads.ParseImage(i.Name)
	if i.Digest != "" {
		// The digest decides, so a name that no upload could have is no obstacle.
		uploaded = uploads.Image{Name: cmp.Or(uploaded.Name, "image")}
		uploaded.Digest, err = uploads.ParseDigest(i.Digest)
	}
	return uploaded.String(), inField("image", err)
}

// Uploads returns the references to the uploaded images and bundles that a service needs.
func Uploads(s *spec.Service) (refs []string) {
	if image, err := imageName(s.Task.Image); err == nil && uploads.IsImage(image) {
		refs = append(refs, image)
	}
	for _, m := range s.Task.Mounts {
		if b, err := bundleOf(m); err == nil {
			refs = append(refs, b.String())
		}
	}
	if b, err := bundleOf(spec.Mount{Bundle: s.Task.Directory}); err == nil {
		refs = append(refs, b.String())
	}
	return refs
}
