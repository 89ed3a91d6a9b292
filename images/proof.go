package images

// containerd stores each blob and each snapshot once, and finds them by digest. A tenant that knows the
// digests of a private image could name them in a manifest on its own registry, and the pull would
// succeed without a download. So a pull must prove that its repository has all of the image:
//
//   - The repository has delivered the index, the manifest and the configuration, now or earlier, or they are public. Labels of
//     the blobs record that (see metadata.go).
//   - Likewise it has delivered, for each layer, a blob that unpacks to the diff ID that the configuration lists. Labels of
//     the snapshots record that, because the blobs of layers are not kept (see unpack.go).
//
// An archive must likewise contain its configuration, and each layer that is not public (see archive.go).
//
// For example, ann pulls r.example/ann/app, whose first layer is that of the public debian. That layer
// needs no download. bob's registry then serves her manifest. The agent asks it for her configuration,
// although that is stored, and the pull fails.

// labelPublic marks a blob or a layer that a registry has delivered without a task's Credentials.
const labelPublic = "mezzo/public"

// sourceLabel returns the label of blobs and layers that the repository of ref has delivered. Registries authorize
// by repository, so anyone who can resolve a name there could download them.
func sourceLabel(ref Ref) string { return hashedLabel("mezzo/source.", ref.repository()) }

// label returns the label for what the pull has downloaded. It implements layerSource.
func (j pullJob) label() string {
	if j.private() {
		return sourceLabel(j.ref)
	}
	return labelPublic
}

// mayUse reports whether the pull may use a stored blob or layer with these labels without a download.
func (j pullJob) mayUse(labels map[string]string) bool {
	return labels[labelPublic] != "" || labels[sourceLabel(j.ref)] != ""
}

// owes implements layerSource.
func (p *pull) owes(l *layer) bool { return !p.mayUse(l.labels) }
