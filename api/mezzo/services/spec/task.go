package spec

import (
	"slices"
	"strings"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	"mezzo/api/mezzo/sites"
)

// Task is everything that a replica is launched with. It becomes a DOCKER container, unless HostFiles is set.
type Task struct {
	Image Image `json:"image"`
	// Entrypoint replaces the image's ENTRYPOINT and discards its CMD, as in Docker. It is empty to keep
	// the image's, and [""] for none.
	Entrypoint []string `json:"entrypoint,omitempty"`
	// Command replaces the image's CMD, unless it is empty. No shell reads it.
	Command []string `json:"command,omitempty"`
	// Env is sorted by name, and names are unique.
	Env []Variable `json:"env,omitempty"`
	// Options are further options of docker run, for DockerInfo.parameters: user, workdir, hostname,
	// cap-add, tmpfs and so on. Options for which Task has a field are invalid here.
	Options []Option `json:"options,omitempty"`
	// StopGrace is the time between the stop signal and SIGKILL. Default: 10s.
	StopGrace Duration `json:"stop_grace,omitempty"`
	// Labels become labels of the task. Names that begin with "mezzo." are invalid.
	Labels map[string]string `json:"labels,omitempty"`

	Size Size `json:"size,omitzero"`
	// Health is nil to use the image's HEALTHCHECK, if it has one.
	Health *Health `json:"health,omitempty"`

	// NetworkMode is empty for the cluster's network. With any other mode, Networks and Ports are empty.
	NetworkMode NetworkMode `json:"network_mode,omitempty"`
	// Networks is sorted by name. It is not empty if NetworkMode is empty.
	Networks []Network `json:"networks,omitempty"`
	Ports    []Port    `json:"ports,omitempty"`
	// InternalNetworks names those of Networks that the project declares as internal, sorted. A task that is only in internal networks
	// reaches nothing outside them.
	InternalNetworks []string `json:"internal_networks,omitempty"`
	// InternalElsewhere names the others of Networks that are internal, because another project declares that. The leader sets it.
	InternalElsewhere []string `json:"internal_elsewhere,omitempty"`
	// ReadyPorts lists the TCP ports in the container on which a task must listen before it is ready, and may be empty. If it is
	// not set, a task must listen on the ports on which the previous version listened. Published ports are awaited in both cases.
	ReadyPorts []int `json:"ready_ports,omitzero"`
	// RoundRobin makes the service's names lead to the addresses of its tasks, and not to its own.
	RoundRobin bool `json:"round_robin,omitempty"`

	// Mounts is sorted by target, so that a directory comes before the mounts below it.
	Mounts      []Mount      `json:"mounts,omitempty"`
	SecretFiles []SecretFile `json:"secret_files,omitempty"`
	// Failover gives a task that writes to a share a lease. It stops if its agent loses the masters, and can then be replaced.
	Failover bool `json:"failover,omitempty"`
	// DisposableVolumes removes the anonymous volumes, and the image's VOLUMEs, with each task. Otherwise they belong to
	// the replica. The tasks of jobs never keep them.
	DisposableVolumes bool `json:"disposable_volumes,omitempty"`
	// URIs are fetched into the task's own directory before it starts. Archives are unpacked.
	URIs []string `json:"uris,omitempty"`

	// The remaining fields are only for a OneOff.

	// Directory is the digest "sha256:…" of an uploaded bundle. Each attempt's sandbox begins as a writable copy of those files, and is
	// its default working directory. With an image, the task also gets its team's cache for packages.
	Directory string `json:"directory,omitempty"`
	// Upload tells people where Directory comes from. The task does not see it.
	Upload Upload `json:"upload,omitzero"`
	// SealedEnv contains the values of Env, encrypted, in a job that the leader has stored. A submission must leave it empty.
	SealedEnv []byte `json:"sealed_env,omitempty"`
	// HostFiles runs Command on the agent's own files. The task then has no Image, and only the options "user" and "workdir".
	HostFiles bool `json:"host_files,omitempty"`
	// TimeLimit is how long the task may run before it gets its stop signal and StopGrace. It has then failed. 0 means no limit.
	TimeLimit Duration `json:"time_limit,omitempty"`
	// Terminal gives the task a terminal of this size.
	Terminal *Terminal `json:"terminal,omitempty"`
	// Stream connects the task's stdin, stdout and stderr to the client that submits it. The job must be attached.
	Stream *Stream `json:"stream,omitempty"`
	// Service is a name under which tasks share an address and their published ports.
	Service string `json:"service,omitempty"`
	// CNI lists the site's networks that the task joins.
	CNI []string `json:"cni,omitempty"`
}

// Stream makes a task wait while its client does not read its output, so that none is lost. The client connects to /task/stream.
type Stream struct {
	// KeyDigest is the SHA-256, in hexadecimal, of a random key that only the client knows.
	KeyDigest string `json:"key_digest"`
	// Input means that the client sends the task's stdin.
	Input bool `json:"input,omitempty"`
}

// Terminal is the size of a terminal, in characters.
type Terminal struct {
	Columns int `json:"columns"`
	Rows    int `json:"rows"`
}

// Image names the image of a task: one in a registry, or one that was uploaded to the masters.
type Image struct {
	// Name is a reference such as "nginx:1.27". With a Digest it is only shown.
	Name string `json:"name"`
	// Digest is "sha256:…" of an uploaded image's manifest. It is empty for an image in a registry.
	Digest string `json:"digest,omitempty"`
	// Resolved is "sha256:…" of the image that the tag in Name stands for. All tasks of a version run that image. A
	// submission may leave it empty: the project then keeps the digest that it has for the tag, or learns it from its
	// first task. It is only for an image that HasTag.
	Resolved string `json:"resolved,omitempty"`
	// AlwaysPull asks the registry, and not the agent's copy, while Resolved is empty. A restart empties Resolved then.
	AlwaysPull bool `json:"always_pull,omitempty"`
	// PullSecret names a stored secret with the credentials for the registry.
	PullSecret string `json:"pull_secret,omitempty"`
}

// HasTag reports whether Name can come to mean another image in a registry or on the masters.
func (i Image) HasTag() bool {
	return i.Name != "" && i.Digest == "" && !strings.Contains(i.Name, "@") && !strings.HasPrefix(i.Name, "file:")
}

// Variable is an environment variable. If Secret is set, Value is empty.
type Variable struct {
	Name   string  `json:"name"`
	Value  string  `json:"value,omitempty"`
	Secret *Secret `json:"secret,omitempty"`
	// Template makes the scheduler replace {{.Task.Slot}}, {{.Task.ID}}, {{.Node.ID}} and {{.Node.Hostname}} in Value.
	Template bool `json:"template,omitempty"`
}

// Option is an option of docker run, without dashes. docs/reference/docker.md lists them.
type Option struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// Size is the resources of one task. The scheduler chooses each of CPUs and memory that is not set here.
type Size struct {
	CPUMilli      int64 `json:"cpu_milli,omitempty"`       // reserved, in thousandths of a CPU
	CPULimitMilli int64 `json:"cpu_limit_milli,omitempty"` // at least CPUMilli, if set
	MemMB         int64 `json:"mem_mb,omitempty"`          // reserved, in MiB
	MemLimitMB    int64 `json:"mem_limit_mb,omitempty"`    // at least MemMB, if set
	DiskMB        int64 `json:"disk_mb,omitempty"`         // in MiB; 0 means that the task has no limit of its own
	// Scalars are whole amounts of other resources of agents, such as "gpus". "exclusive_cores" are whole physical cores for
	// the task alone, and replace CPUMilli and CPULimitMilli.
	Scalars map[string]int64 `json:"scalars,omitempty"`
	// NoMemLimit lets the task use any amount of memory. MemLimitMB is 0 then.
	NoMemLimit bool `json:"no_mem_limit,omitempty"`
	// Revocable makes a service or a job preemptible. A service then always borrows its CPUs and memory from idle capacity, and the
	// agent may end its task to take them back. For a job it means the same as the field Preemptible.
	Revocable bool `json:"revocable,omitempty"`
}

// Cores returns the number of exclusive cores.
func (s *Size) Cores() int64 { return s.Scalars[resources.ExclusiveCores] }

// Health is a health check. At most one of Disabled, Command, HTTP and TCPPort is set. If none is, the other
// fields have no defaults, and those that are set override the image's HEALTHCHECK.
type Health struct {
	// Disabled means that the task has no check, not even the image's.
	Disabled bool `json:"disabled,omitempty"`
	// Command is a program with its arguments, which runs in the container. No shell reads it.
	Command []string   `json:"command,omitempty"`
	HTTP    *HTTPCheck `json:"http,omitempty"`
	TCPPort int        `json:"tcp_port,omitempty"`

	Interval Duration `json:"interval,omitempty"` // default: 30s
	Timeout  Duration `json:"timeout,omitempty"`  // default: 30s
	// Delay is the time before the first check of Command, HTTP or TCPPort.
	Delay Duration `json:"delay,omitempty"`
	// StartPeriod is the time after the start in which failures don't count, until the first success.
	StartPeriod Duration `json:"start_period,omitempty"`
	// StartInterval replaces Interval until the first success. 0 leaves it to the scheduler.
	StartInterval Duration `json:"start_interval,omitempty"`
	// Retries is the number of failures in a row that make the task unhealthy. Default: 3.
	Retries int `json:"retries,omitempty"`
}

// FromImage reports whether the check is the image's HEALTHCHECK. h may be nil.
func (h *Health) FromImage() bool {
	return h == nil || !h.Disabled && len(h.Command) == 0 && h.HTTP == nil && h.TCPPort == 0
}

// HTTPCheck is a GET request to a port of the task.
type HTTPCheck struct {
	Port int    `json:"port"`
	Path string `json:"path,omitempty"`
	TLS  bool   `json:"tls,omitempty"`
}

// NetworkMode replaces the cluster's network.
type NetworkMode string

// The values of NetworkMode, besides the empty one.
const (
	HostNetwork NetworkMode = "host"
	NoNetwork   NetworkMode = "none"
)

// Network is one of the tenant's networks that a task joins.
type Network struct {
	// Name is the NAME in "mezzo/NAME", such as "shop_default". Projects that use the same name share it.
	// It is empty for the network "mezzo", which only a OneOff can join.
	Name string `json:"name"`
	// Aliases are all short names of the service in this network. SetDefaults adds the service's own name.
	Aliases []string `json:"aliases,omitempty"`
}

// Port is a published port.
type Port struct {
	// Published is the port on the agents. With 0 the scheduler chooses a free one, and keeps it.
	Published int  `json:"published,omitempty"`
	Target    int  `json:"target"` // the port in the container
	UDP       bool `json:"udp,omitempty"`
	// Local publishes only on the agents that run a task of the service, and not on all.
	Local bool `json:"local,omitempty"`
	// HostIP is the only address of the agent that listens, such as "127.0.0.1". It needs Local.
	HostIP string `json:"host_ip,omitempty"`
	// Host is the host name of a site. The agents' reverse proxies then accept HTTPS for that name on Published, which must be 443,
	// and send plain HTTP to Target. SetDefaults normalizes the name, and sets Published.
	Host string `json:"host,omitempty"`
}

// Hosts returns the host names of the task's sites.
func (t *Task) Hosts() (names []string) {
	for _, p := range t.Ports {
		if p.Host != "" {
			names = append(names, p.Host)
		}
	}
	return names
}

// TakesProxyPort reports whether p is a plain TCP port 80 or 443, which the reverse proxy of an agent needs for sites.
func (p Port) TakesProxyPort() bool { return p.Host == "" && !p.UDP && sites.IsProxyPort(p.Published) }

// Mount puts a file or directory at Target, an absolute path in the container.
type Mount struct {
	Kind MountKind `json:"kind"`
	// Source is Volume.Name for a VolumeMount, an absolute path for a HostMount, the name of a share (see package shares)
	// for a ShareMount, and otherwise empty.
	Source string `json:"source,omitempty"`
	// Bundle is the digest "sha256:…" of uploaded files. A BundleMount shows them. For a VolumeMount it is
	// optional: the files fill an empty volume, in place of the image's files. In a project, another bundle replaces the tasks, and
	// also the files if the volume is unchanged.
	Bundle string `json:"bundle,omitempty"`
	// Subpath is a clean relative path within the volume or, for a BundleMount, the bundle. It is mounted
	// instead of the whole. In a volume it is a directory that is created if needed.
	Subpath  string `json:"subpath,omitempty"`
	Target   string `json:"target"`
	ReadOnly bool   `json:"read_only,omitempty"`
	// NoCopy keeps a new volume empty, instead of filling it with the image's files at Target.
	NoCopy bool `json:"no_copy,omitempty"`
	// Options are those of an NFS mount, such as "vers=4.1,soft".
	Options string `json:"options,omitempty"`
}

// MountKind is where the files of a Mount come from.
type MountKind string

// The values of MountKind.
const (
	VolumeMount    MountKind = "volume"    // a Volume; it pins the service to the volume's agent
	HostMount      MountKind = "host"      // a path of the agent; see Task.HostPaths
	BundleMount    MountKind = "bundle"    // uploaded files; always read-only
	AnonymousMount MountKind = "anonymous" // a volume without a name; see Task.DisposableVolumes
	ShareMount     MountKind = "share"     // an NFS export or a shared path, which several agents reach
)

// SecretFile puts a secret into a file at Target, an absolute path in the container.
type SecretFile struct {
	Target string `json:"target"`
	Secret Secret `json:"secret"`
	// Access has the file's owner and mode. The file is read-only with any mode.
	Access labels.FileAccess `json:"access,omitzero"`
}

// Volumes returns the names of the volumes that t mounts, sorted and without duplicates.
func (t *Task) Volumes() []string {
	var names []string
	for _, m := range t.Mounts {
		if m.Kind == VolumeMount {
			names = append(names, m.Source)
		}
	}
	return distinct(names)
}

// HostPaths reports whether t mounts paths of the host that may hold data. Such a service stays on its
// first agent, unless it is global. The time zone, which every agent has, does not count.
func (t *Task) HostPaths() bool {
	return slices.ContainsFunc(t.Mounts, func(m Mount) bool { return m.Kind == HostMount && !m.TimeZone() })
}

// WritesToShare reports whether t mounts a share writable.
func (t *Task) WritesToShare() bool {
	return slices.ContainsFunc(t.Mounts, func(m Mount) bool { return m.Kind == ShareMount && !m.ReadOnly })
}

// TimeZone reports whether m shows the host's time zone, read-only. That needs no permission.
func (m Mount) TimeZone() bool {
	return m.Kind == HostMount && m.ReadOnly && (m.Source == "/etc/localtime" || m.Source == "/etc/timezone")
}

// Exclusive reports whether an old and a new task of one replica must not run side by side: they would
// write to the same files, use the same device, or listen on the same port of the host.
func (t *Task) Exclusive() bool {
	writes := func(m Mount) bool {
		return (m.Kind == VolumeMount || m.Kind == HostMount || m.Kind == ShareMount) && !m.ReadOnly
	}
	device := func(o Option) bool { return o.Key == "device" && !strings.Contains(o.Value, "=") }
	return t.NetworkMode == HostNetwork || slices.ContainsFunc(t.Mounts, writes) || slices.ContainsFunc(t.Options, device)
}
