package access

import (
	"encoding/csv"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	v1 "mezzo/api/mesos/v1"
)

// HostUse returns a Need of UseHost for each part of the agent's machine that a container could access. user is
// the user that the command runs as if it names none.
//
// HostUse sees only the container's description. If the effect of a setting depends on the agent, the setting
// counts as access to the host.
func HostUse(user string, command *v1.CommandInfo, container *v1.ContainerInfo) []Need {
	features := map[string]bool{}
	if !hasImage(container) {
		features[HostFiles] = true
		if command.GetUser() != "" {
			user = command.GetUser()
		}
		if rulesHost(user) {
			features[HostRoot] = true
		}
	}
	for _, v := range container.GetVolumes() {
		// For docker, a volume whose name is a path is that directory of the host.
		if path.IsAbs(v.GetHostPath()) || path.IsAbs(v.GetSource().GetDockerVolume().GetName()) ||
			v.GetSource().GetType() == v1.Volume_Source_HOST_PATH {
			features[HostPaths] = true
		}
	}
	for _, u := range command.GetUris() {
		// Other schemes are fetched by Hadoop's client, which runs on the host with the ID of the task's user.
		byHadoop := remoteURI.MatchString(u.GetValue()) && !isFile(u.GetValue())
		if !webURI.MatchString(u.GetValue()) && (!byHadoop || hasImage(container)) {
			features[HostURIs] = true
		}
	}
	if isFile(container.GetDocker().GetImage()) || isFile(container.GetMesos().GetImage().GetDocker().GetName()) {
		features[HostArchives] = true
	}
	linux := container.GetLinuxInfo()
	for _, list := range []*v1.CapabilityInfo{linux.GetCapabilityInfo(), linux.GetEffectiveCapabilities(), linux.GetBoundingCapabilities()} {
		for _, c := range list.GetCapabilities() {
			if !slices.Contains(ContainedCapabilities, "CAP_"+c.String()) {
				features[HostCapabilities] = true
			}
		}
	}
	if container.GetDocker().GetPrivileged() || linux.GetSeccomp().GetUnconfined() {
		features[HostPrivileged] = true
	}
	for _, p := range container.GetDocker().GetParameters() {
		if f := ofParameter(strings.TrimLeft(p.GetKey(), "-"), p.GetValue()); f != "" {
			features[f] = true
		}
	}
	var needs []Need
	for _, f := range []string{HostRoot, HostFiles, HostPaths, HostURIs, HostArchives, HostCapabilities, HostPrivileged} {
		if features[f] {
			needs = append(needs, Need{UseHost, Object{Value: f}})
		}
	}
	return needs
}

// remoteURI matches URIs that begin with a scheme. An agent treats all others as local paths, even "/a/b://../c".
var remoteURI = regexp.MustCompile(`^[a-zA-Z0-9]+://`)

// webURI matches the URIs that an agent downloads itself.
var webURI = regexp.MustCompile(`^(?i:https?|ftp)://`)

func isFile(uri string) bool { return strings.HasPrefix(strings.ToLower(uri), "file:") }

// isRoot reports whether user, "user[:group]" by name or number, is root. An agent runs a command
// without a user as root.
func isRoot(user string) bool {
	name, _, _ := strings.Cut(user, ":")
	uid, err := strconv.Atoi(name) // as the agent reads it: "+0" is root
	return name == "" || name == "root" || err == nil && uid == 0
}

// named returns the user name to compare with rules. It turns every spelling of root, such as "0" or "", into "root".
func named(user string) string {
	if isRoot(user) {
		return "root"
	}
	return user
}

// rulesHost reports whether user ("user[:group]") could control the host, given access to its files. That is true
// for root. It is also assumed whenever a group is named, because groups such as disk or docker are as powerful as
// root.
func rulesHost(user string) bool { return isRoot(user) || strings.Contains(user, ":") }

// hasImage reports whether an agent would find an image in c.
func hasImage(c *v1.ContainerInfo) bool {
	if c != nil && c.GetType() == v1.ContainerInfo_DOCKER {
		return c.GetDocker().GetImage() != ""
	}
	return c.GetMesos().GetImage().GetDocker().GetName() != ""
}

// ofParameter returns the Host constant for the access that an option of docker run grants, or "" if it grants none.
func ofParameter(name, value string) string {
	switch name {
	case "volume", "v":
		if path.IsAbs(value) && strings.Contains(value, ":") {
			return HostPaths
		}
	case "mount":
		fields, err := csv.NewReader(strings.NewReader(value)).Read()
		if err != nil || slices.ContainsFunc(fields, isHostSource) {
			return HostPaths
		}
	case "cap-add":
		if c := strings.ToUpper(value); !slices.Contains(ContainedCapabilities, "CAP_"+strings.TrimPrefix(c, "CAP_")) {
			return HostCapabilities
		}
	case "security-opt":
		if strings.HasPrefix(value, "seccomp") && strings.HasSuffix(value, "unconfined") {
			return HostPrivileged
		}
	case "privileged", "device", "userns":
		return HostPrivileged
	}
	return ""
}

// isHostSource reports whether a field of docker's option --mount names a path of the host.
func isHostSource(field string) bool {
	key, value, _ := strings.Cut(field, "=")
	return slices.Contains([]string{"source", "src"}, strings.ToLower(key)) && path.IsAbs(value)
}

// ContainedCapabilities has the capabilities of Linux that only affect the container. With the
// others a task can change the machine, read data of other tasks (NET_RAW, on the host's
// network), or leave files in the sandbox that give privileges to whichever user runs them
// (MKNOD, SETFCAP).
var ContainedCapabilities = []string{
	"CAP_AUDIT_WRITE", "CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER", "CAP_FSETID", "CAP_IPC_LOCK", "CAP_IPC_OWNER", "CAP_KILL",
	"CAP_LEASE", "CAP_NET_BIND_SERVICE", "CAP_NET_BROADCAST", "CAP_SETGID", "CAP_SETPCAP", "CAP_SETUID", "CAP_SYS_CHROOT",
	"CAP_SYS_NICE", "CAP_SYS_PTRACE", "CAP_SYS_TTY_CONFIG",
}
