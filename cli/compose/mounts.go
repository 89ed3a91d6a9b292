package compose

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"mezzo/api/errs"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/wire/grant"
)

// This file decides what a mount means on a cluster. A path that is relative names something on the
// user's machine, which the agents don't have:
//
//	./nginx.conf           a file that exists       uploaded; part of the version
//	./html with :ro        a directory that exists  uploaded; part of the version
//	./data                 any other directory      a volume with those files, into which their edits are merged
//	./data/db and ./data   nested directories       one volume, so that both see the same files
//	/srv/media             an absolute path         that path on the agent

// runtimeSockets are the names of the sockets through which a container controls a container engine.
var runtimeSockets = []string{"docker.sock", "podman.sock", "containerd.sock"}

func (s *service) mounts() {
	for _, v := range s.allMounts(nil) {
		m := spec.Mount{Target: path.Clean(v.Target), ReadOnly: v.ReadOnly}
		if v.Bind != nil && !slices.Contains([]string{"", "private", "rprivate"}, v.Bind.Propagation) {
			s.propagation(v)
		}
		local, isLocal := s.localSource(v)
		switch {
		case s.hasTemplateInPath(v):
			s.refuse("volumes", "templates in the paths of %.80s are not filled in; for a volume each, put %s into the name of a top-level volume",
				v.Target, spec.SlotPlaceholder)
		case !path.IsAbs(v.Target):
			s.refuse("volumes", "%.80q is not an absolute path in the container; write SOURCE:/path", v.Target)
		case isLocal && v.Bind != nil && !bool(v.Bind.CreateHostPath) && !exists(local):
			s.refuse("volumes", "%s does not exist; create it, or remove `create_host_path: false`", v.Source)
		case isLocal:
			s.mountLocal(m, local)
		case v.Type == types.VolumeTypeBind:
			s.mountHost(m, v.Source)
		case v.Type == types.VolumeTypeVolume && v.Source == "":
			m.Kind = spec.AnonymousMount
			s.task.Mounts = append(s.task.Mounts, m)
		case v.Type == types.VolumeTypeVolume:
			s.mountNamed(m, v)
		case v.Type == types.VolumeTypeTmpfs:
			s.mountTmpfs(m, cmp.Or(v.Tmpfs, &types.ServiceVolumeTmpfs{}))
		default:
			s.refuse("volumes", "the type %s is not supported; use volume, bind or tmpfs", v.Type)
		}
	}
}

// allMounts returns the service's own mounts, and those that volumes_from adds. seen lists the services that
// led here, to end cycles.
func (s *service) allMounts(seen []string) []types.ServiceVolumeConfig {
	all := slices.Clone(s.in.Volumes)
	for _, from := range s.in.VolumesFrom {
		name, mode, _ := strings.Cut(from, ":")
		other := s.active[name]
		if other == nil || slices.Contains(seen, name) {
			s.refuse("volumes_from", "%s is not another service of this project; mount its volumes by their names", from)
			continue
		}
		if len(other.in.Volumes)+len(other.in.VolumesFrom) == 0 {
			s.refuse("volumes_from", "the file lists no volumes for %s, and the VOLUMEs of its image can't be shared; "+
				"mount a named volume in both services", name)
			continue
		}
		s.adapt("volumes_from", "the service mounts what the file lists for %s, but not the VOLUMEs of its image", name)
		for _, v := range other.allMounts(append(seen, s.out.Name)) {
			v.ReadOnly = v.ReadOnly || mode == "ro"
			if v.Type == types.VolumeTypeVolume && v.Source == "" {
				s.refuse("volumes_from", "%s of %s has no name, so it can't be shared; name the volume", v.Target, name)
			} else if !slices.ContainsFunc(all, func(own types.ServiceVolumeConfig) bool { return own.Target == v.Target }) {
				all = append(all, v)
			}
		}
	}
	return all
}

func (s *service) propagation(v types.ServiceVolumeConfig) {
	if strings.HasSuffix(v.Bind.Propagation, "slave") {
		s.adapt("volumes.bind.propagation", "what the agent mounts below %s later appears only after a restart of the task", v.Source)
	} else {
		s.refuse("volumes.bind.propagation", "a task can't mount anything for its agent; remove %s", v.Bind.Propagation)
	}
}

// localSource returns the absolute path on this machine that v mounts, or false if v mounts something else.
func (t *translator) localSource(v types.ServiceVolumeConfig) (string, bool) {
	if v.Type != types.VolumeTypeBind {
		return "", false
	}
	pwd := t.vars.used["PWD"] // ${PWD}/data is a common way to write ./data
	return t.localPath(v.Source), !filepath.IsAbs(v.Source) || len(pwd) > 1 && within(v.Source, pwd)
}

// within reports whether the path name is dir or below it.
func within(name, dir string) bool {
	return name == dir || strings.HasPrefix(name, strings.TrimSuffix(dir, "/")+"/")
}

// findRoots sets t.roots: the outermost mounted directories in which a service writes, or that don't exist.
// Inactive services count too, so that the names of volumes don't depend on the profiles.
func (t *translator) findRoots() {
	var mounts []types.ServiceVolumeConfig
	for _, s := range t.project.AllServices() {
		mounts = append(mounts, s.Volumes...)
	}
	for _, j := range t.project.AllJobs() {
		mounts = append(mounts, j.Volumes...)
	}
	var dirs, data []string
	for _, v := range mounts {
		if name, ok := t.localSource(v); ok && !isFile(name, v.Target) {
			dirs = append(dirs, name)
			if !v.ReadOnly || !exists(name) {
				data = append(data, name)
			}
		}
	}
	slices.Sort(dirs) // a directory comes before those below it
	for _, dir := range dirs {
		if t.rootOf(dir) == "" && slices.ContainsFunc(data, func(d string) bool { return within(d, dir) }) {
			t.roots = append(t.roots, dir)
		}
	}
}

// rootOf returns the element of t.roots that contains the path, or "".
func (t *translator) rootOf(name string) string {
	for _, root := range t.roots {
		if within(name, root) {
			return root
		}
	}
	return ""
}

// isFile reports whether a local path, which is mounted at target, is a file. If it does not exist, the
// names decide: Docker would make an empty directory of ./app.conf, which is never what the user wants.
func isFile(name, target string) bool {
	if info, err := os.Stat(name); err == nil {
		return !info.IsDir()
	}
	return looksLikeFile(name) && looksLikeFile(target)
}

// looksLikeFile is true for app.conf and Caddyfile, but not for data, .config, conf.d and pg15.2.
func looksLikeFile(name string) bool {
	base := strings.TrimPrefix(path.Base(name), ".")
	ext := strings.TrimPrefix(path.Ext(base), ".")
	return strings.HasSuffix(base, "file") && base != strings.ToLower(base) || ext != "d" && strings.Trim(ext, "0123456789") != ""
}

// shown returns a local path as the user would write it.
func (t *translator) shown(name string) string {
	rel := relativeTo(t.dir, name)
	if home := t.vars.home; !filepath.IsLocal(rel) && home != "" && within(name, home) && !within(name, filepath.Dir(t.dir)) {
		return filepath.Join("~", relativeTo(home, name))
	}
	if rel == "." || !filepath.IsLocal(rel) {
		return rel
	}
	return "./" + rel
}

// mountLocal mounts a path of this machine.
func (s *service) mountLocal(m spec.Mount, name string) {
	shown, root := s.shown(name), s.rootOf(name)
	switch file := isFile(name, m.Target); {
	case file && !exists(name):
		s.refuse("volumes", "%s does not exist; create the file, or a directory of that name if it is one", shown)
	case file && !m.ReadOnly:
		s.uploads = append(s.uploads, upload{key: "volumes", target: m.Target, path: name})
		s.adapt("volumes", "%s is uploaded and read-only; if the program writes to it, mount its directory", shown)
	case file || root == "":
		s.uploads = append(s.uploads, upload{key: "volumes", target: m.Target, path: name})
		s.adapt("volumes", "%s is uploaded; a change to it is a new release", shown)
	default:
		s.mountDirectory(m, name, root)
	}
}

// mountDirectory mounts a local directory as a part of the volume for root.
func (s *service) mountDirectory(m spec.Mount, name, root string) {
	origin := s.shown(root)
	m.Kind = spec.VolumeMount
	m.Source = DirectoryVolume(s.project.Name, origin)
	if name != root {
		m.Subpath = relativeTo(root, name)
	}
	s.volumes[m.Source] = spec.Volume{Name: m.Source, Origin: origin}
	switch seed := s.seedOf(root); {
	case seed.err != nil:
		u := Unseeded{Volume: m.Source, Origin: origin, Why: whyNotUploaded(seed.err)}
		if !slices.Contains(s.result.Unseeded, u) {
			s.result.Unseeded = append(s.result.Unseeded, u)
		}
		s.adapt("volumes", "%s becomes the volume %s, which must exist first: copy it once with `mezzo volumes import AGENT %[2]s %[1]s`",
			origin, m.Source)
	case seed.digest == "":
		s.adapt("volumes", "%s becomes the volume %s, which keeps the service on one agent", origin, m.Source)
	default:
		m.Bundle = seed.digest
		s.adapt("volumes", "%s becomes the volume %s, which gets its files and your edits, and keeps the service on one agent", origin, m.Source)
	}
	s.task.Mounts = append(s.task.Mounts, m)
}

// whyNotUploaded returns the text of an error of package bundle without its advice, which is for configuration.
//
//mezzo:readstext only to shorten it for display
func whyNotUploaded(err error) string {
	why, _, _ := strings.Cut(errs.Text(err), ": put these files")
	return why
}

// DirectoryVolume returns the name of the volume for a directory such as "./data/db": "PROJECT_dir.data.db". The
// name for a directory, followed by a dot, begins the names for the directories below it.
func DirectoryVolume(project, origin string) string {
	name := project + "_dir"
	if !strings.HasPrefix(origin, "./") && origin != "." {
		name = project + "_outside"
	}
	for part := range strings.SplitSeq(origin, "/") {
		plain := strings.Map(func(r rune) rune {
			if r == '-' || r == '_' || '0' <= r && r <= '9' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' {
				return r
			}
			return -1
		}, part)
		if plain != part {
			plain += fmt.Sprintf("-%.3x", sha256.Sum256([]byte(part)))
		}
		if part != "." {
			name += "." + plain
		}
	}
	if len(name) > 128 {
		return fmt.Sprintf("%.111s-%.8x", name, sha256.Sum256([]byte(name)))
	}
	return name
}

// mountHost mounts a path of the agent.
func (s *service) mountHost(m spec.Mount, source string) {
	m.Kind = spec.HostMount
	m.Source = path.Clean(source)
	switch {
	case slices.Contains(runtimeSockets, path.Base(source)):
		fix := "`mezzo ps`, `mezzo logs` and the metrics of agents show what runs. Remove the mount, or this service"
		if strings.Contains(s.in.Image, "traefik") {
			fix = "remove the mount, and give Traefik --providers.http.endpoint; see docs/guides/traefik.md"
		}
		s.refuse("volumes", "%s: agents have no Docker daemon; %s", source, fix)
		return
	case m.Source == "/etc/localtime" || m.Source == "/etc/timezone":
		m.ReadOnly = true
		s.adapt("volumes", "%s is that of the agent, read-only", m.Source)
	case strings.HasPrefix(s.deploy.Mode, "global"):
		s.needs("volumes", m.Source, grant.Paths)
	default:
		s.addNeed(Adapted, "volumes", "%s is a path of the agent: unless the agents share it, it needs use_host: %s, "+
			"and keeps the service there. A named volume needs no permission", m.Source, grant.Paths)
	}
	s.task.Mounts = append(s.task.Mounts, m)
}

// mountNamed mounts a volume that the file defines.
func (s *service) mountNamed(m spec.Mount, v types.ServiceVolumeConfig) {
	def, defined := s.project.Volumes[v.Source]
	if !defined {
		s.refuse("volumes", "%s is not defined; add it to the top-level volumes, or write ./%s for a directory", v.Source, v.Source)
		return
	}
	key := "volumes." + v.Source
	s.used[key] = true
	use, opts := cmp.Or(v.Volume, &types.ServiceVolumeVolume{}), def.DriverOpts
	mountOptions := strings.Split(opts["o"], ",")
	policy := s.volumePolicy(key, def.Extensions)
	if policy != nil && !policy.Off && len(opts) > 0 {
		s.translator.refuse(key+"."+extensionKey, "a volume with driver_opts gets no snapshots; remove one of the two")
	}
	switch {
	case def.Driver != "" && def.Driver != "local":
		s.translator.refuse(key+".driver", "agents have no volume plugins; remove it, or mount the storage on the agents and use its path")
	case len(opts) == 0:
		m.Kind = spec.VolumeMount
		m.Source = s.volumeName(key, def)
		if m.Source == "" && def.Name != "" {
			return
		}
		m.NoCopy = use.NoCopy
		m.Subpath = strings.TrimPrefix(path.Clean("/"+use.Subpath), "/")
		s.volumes[m.Source] = spec.Volume{Name: m.Source, External: bool(def.External), Snapshots: policy}
		s.task.Mounts = append(s.task.Mounts, m)
	case slices.Contains(mountOptions, "bind") && path.IsAbs(opts["device"]):
		s.translator.adapt(key+".driver_opts", "services mount the agent's path %s directly", opts["device"])
		s.mountHost(m, path.Join(opts["device"], use.Subpath))
	case opts["type"] == "tmpfs" && s.othersMount(v.Source):
		s.translator.refuse(key+".driver_opts", "tasks can't share a tmpfs; remove driver_opts to share an ordinary volume")
	case opts["type"] == "tmpfs":
		s.translator.adapt(key+".driver_opts", "each task gets a tmpfs of its own")
		s.option("volumes", "tmpfs", strings.TrimSuffix(m.Target+":"+opts["o"], ":"))
	case opts["type"] == "nfs" || opts["type"] == "nfs4":
		s.mountNFS(m, key, opts, use.Subpath)
	default:
		s.translator.refuse(key+".driver_opts", "agents mount only NFS for tasks; mount it on the agents, list it in their --shared_paths, "+
			"and use its path there")
	}
}

// othersMount reports whether another active service lists a top-level volume.
func (s *service) othersMount(volume string) bool {
	isIt := func(v types.ServiceVolumeConfig) bool { return v.Type == types.VolumeTypeVolume && v.Source == volume }
	for _, other := range s.active {
		if other != s && slices.ContainsFunc(other.in.Volumes, isIt) {
			return true
		}
	}
	return false
}

func (s *service) mountTmpfs(m spec.Mount, t *types.ServiceVolumeTmpfs) {
	options := []string{"rw"}
	if m.ReadOnly {
		options = []string{"ro"}
	}
	if t.Size > 0 {
		options = append(options, "size="+number(t.Size))
	}
	if t.Mode != 0 {
		options = append(options, fmt.Sprintf("mode=%o", t.Mode))
	}
	s.option("volumes", "tmpfs", m.Target+":"+strings.Join(options, ","))
}
