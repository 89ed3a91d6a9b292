// Package shares describes storage that several agents reach: an export of an NFS server, or a path that operators have
// mounted on the agents and declared as shared. See docs/design/volumes.md#shared-storage.
//
// One name stands for a share in a service, in a task's volume, and in the rule that permits it:
//
//	nfs:10.0.0.5:/exports/shop        an export; a port other than 2049 follows the server, as in 10.0.0.5:2050
//	shared:/mnt/ceph/shop             a path in a directory of the agents' --shared_paths
//
//mezzo:pure package
package shares

import (
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/lazy"
	v1 "mezzo/api/mesos/v1"
)

// The names of shares begin with one of these.
const (
	NFSPrefix  = "nfs:"
	PathPrefix = "shared:"
)

// Attribute is the attribute of an agent that lists its shared paths, with commas between them.
const Attribute = "shared_paths"

// Driver is the driver of a volume of the type DOCKER_VOLUME whose name is that of a share.
const Driver = "mezzo"

// NFSPort is the port of a server whose name has none.
const NFSPort = 2049

// maxNameBytes limits a name, so that a refusal can print the whole rule.
const maxNameBytes = 256

// Share is one share, and how a container mounts it.
type Share struct {
	Server  string // the host name or address of the NFS server; empty for a shared path
	Port    uint16 // of the server
	Path    string // clean and absolute: the export, or the path on the agents
	Options string // of the NFS mount, with commas between them; see CheckOptions
	Subpath string // a clean relative path in the share, which is mounted instead of the whole
}

var (
	hostName  = regexp.MustCompile(`^[a-z0-9]([a-z0-9_.-]*[a-z0-9])?$`)
	plainPath = lazy.Regexp(`^/[\pL\pN_.@/+=-]*$`)
	number    = regexp.MustCompile(`^[0-9]{1,7}$`)
)

// Is reports whether name has the prefix of a share.
func Is(name string) bool {
	return strings.HasPrefix(name, NFSPrefix) || strings.HasPrefix(name, PathPrefix)
}

// Name returns the name of s, which is also its object in the action use_host.
func (s Share) Name() string {
	if s.Server == "" {
		return PathPrefix + s.Path
	}
	server := s.Server
	if strings.Contains(server, ":") {
		server = "[" + server + "]"
	}
	if s.Port != NFSPort {
		server += ":" + strconv.Itoa(int(s.Port))
	}
	return NFSPrefix + server + ":" + s.Path
}

// Parse returns the share with a name. It accepts only the spelling that Name returns, so that no other one evades a rule.
//
// Errors: errs.Invalid.
func Parse(name string) (s Share, err error) {
	s.Path = strings.TrimPrefix(name, PathPrefix)
	if rest, isNFS := strings.CutPrefix(name, NFSPrefix); isNFS {
		server, export, _ := strings.Cut(rest, ":/")
		s = Share{Server: server, Port: NFSPort, Path: "/" + export}
		if i := strings.LastIndexByte(server, ':'); i > strings.LastIndexByte(server, ']') {
			port, _ := strconv.ParseUint(server[i+1:], 10, 16) // after an error, the name differs
			s.Server, s.Port = server[:i], uint16(port)
		}
		s.Server = strings.Trim(s.Server, "[]")
		addr, err := netip.ParseAddr(s.Server)
		isAddress := err == nil && addr.Zone() == "" && addr.Unmap().String() == s.Server
		if !isAddress && !hostName.MatchString(s.Server) || s.Port == 0 {
			return Share{}, invalid("%.100q is not an NFS server's address, or its host name in lower case", server)
		}
	}
	if len(name) > maxNameBytes || s.Name() != name || !IsPath(s.Path) {
		return Share{}, invalid("%.100q is not nfs:SERVER:/EXPORT or shared:/PATH, with a clean path of letters, digits and _.@+=-, "+
			"and at most %d bytes", name, maxNameBytes)
	}
	return s, nil
}

// IsPath reports whether p can be the Path of a share.
func IsPath(p string) bool { return plainPath().MatchString(p) && path.Clean(p) == p }

// Root returns the innermost of an agent's shared paths that contains p, or "". list is the value of Attribute.
func Root(list, p string) (root string) {
	for dir := range strings.SplitSeq(list, ",") {
		if dir != "" && len(dir) > len(root) && (p == dir || strings.HasPrefix(p, dir+"/")) {
			root = dir
		}
	}
	return root
}

// Enclosing returns the names of the shared paths that contain the share with this name, the outermost first. It returns nil
// unless name is that of a shared path.
func Enclosing(name string) (names []string) {
	p, isPath := strings.CutPrefix(name, PathPrefix)
	if !isPath || !IsPath(p) {
		return nil
	}
	for i := 1; i < len(p); i++ {
		if p[i] == '/' {
			names = append(names, PathPrefix+p[:i])
		}
	}
	return names
}

// The options that a tenant may choose. None of them names another address, port or identity.
var (
	flagOptions = []string{
		"hard", "soft", "softerr", "ac", "noac", "cto", "nocto", "lock", "nolock", "tcp", "sync", "async", "rdirplus", "nordirplus",
		"resvport", "noresvport", "acl", "noacl",
	}
	numberOptions = []string{
		"rsize", "wsize", "timeo", "retrans", "actimeo", "acregmin", "acregmax", "acdirmin", "acdirmax", "nconnect", "minorversion",
	}
	wordOptions = map[string][]string{
		"vers": versions, "nfsvers": versions, "proto": {"tcp", "tcp6"}, "sec": {"sys"},
		"lookupcache": {"all", "none", "pos", "positive"}, "local_lock": {"all", "flock", "posix", "none"},
	}
	versions = []string{"3", "4", "4.0", "4.1", "4.2"}
)

// CheckOptions returns an errs.Invalid unless agents accept the options of an NFS mount.
func CheckOptions(options string) error {
	if len(options) > maxNameBytes {
		return invalid("the NFS options have more than %d bytes", maxNameBytes)
	}
	for o := range strings.FieldsFuncSeq(options, func(r rune) bool { return r == ',' }) {
		key, value, _ := strings.Cut(o, "=")
		if !slices.Contains(flagOptions, o) && !slices.Contains(wordOptions[key], value) &&
			(!slices.Contains(numberOptions, key) || !number.MatchString(value)) {
			return invalid("the NFS option %.40q is not allowed; "+
				"remove it, or mount the export on the agents and list it in their --shared_paths", o)
		}
	}
	return nil
}

// New returns the share with a name, to be mounted with options and a subpath, which may be empty.
//
// Errors: errs.Invalid.
func New(name, options, subpath string) (Share, error) {
	s, err := Parse(name)
	switch {
	case err != nil:
		return s, err
	case s.Server == "" && options != "":
		return s, invalid("%s is mounted by the operators, so it takes no options", name)
	case subpath != "" && (path.Clean("/"+subpath) != "/"+subpath || strings.ContainsRune(subpath, 0)):
		return s, invalid("the subpath %.100q is not a clean relative path", subpath)
	}
	s.Options, s.Subpath = options, subpath
	return s, CheckOptions(options)
}

// The driver options of a volume.
const (
	optionsKey = "o"
	subpathKey = "subpath"
)

// Source returns the source of a task's volume that mounts s.
func (s Share) Source() *v1.Volume_Source {
	return &v1.Volume_Source{Type: v1.Volume_Source_DOCKER_VOLUME.Enum(), DockerVolume: &v1.Volume_Source_DockerVolume{
		Driver: new(Driver), Name: new(s.Name()), DriverOptions: &v1.Parameters{Parameter: []*v1.Parameter{
			{Key: new(optionsKey), Value: &s.Options}, {Key: new(subpathKey), Value: &s.Subpath},
		}},
	}}
}

// IsVolume reports whether a volume is meant to mount a share.
func IsVolume(v *v1.Volume_Source_DockerVolume) bool { return v.GetDriver() == Driver }

// Of is the inverse of Source.
//
// Errors: errs.Invalid.
func Of(v *v1.Volume_Source_DockerVolume) (Share, error) {
	values := map[string]string{}
	for _, o := range v.GetDriverOptions().GetParameter() {
		if o.GetKey() != optionsKey && o.GetKey() != subpathKey {
			return Share{}, invalid("a share has the driver options %s and %s, but not %.40q", optionsKey, subpathKey, o.GetKey())
		}
		values[o.GetKey()] = o.GetValue()
	}
	return New(v.GetName(), values[optionsKey], values[subpathKey])
}

func invalid(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Invalid)...)
}
