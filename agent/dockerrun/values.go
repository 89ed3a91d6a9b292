package dockerrun

import (
	"math"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/moby/sys/signal"

	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
	"mezzo/isolator"
)

type taker = func(o *Options, value string) error

// boolean reads a switch as docker's client does; an empty value is true.
func boolean(set func(*Options, bool) error) taker {
	return func(o *Options, value string) error {
		if value == "" {
			return set(o, true)
		}
		v, err := strconv.ParseBool(value)
		if err != nil {
			return invalid("%.40q is neither true nor false", value)
		}
		return set(o, v)
	}
}

// oneOf accepts only these values, which have no effect.
func oneOf(values ...string) taker {
	return func(_ *Options, value string) error {
		if !slices.Contains(values, value) {
			return unsupported("%.60q is not supported, only %s", value,
				strings.Join(slices.DeleteFunc(slices.Clone(values), func(v string) bool { return v == "" }), ", "))
		}
		return nil
	}
}

// text accepts any value. The code that uses the value checks it.
func text(field func(*Options) *string) taker {
	return func(o *Options, value string) error {
		*field(o) = value
		return nil
	}
}

// amount reads bytes, "64m"; 0 has no effect.
func amount(field func(*Options) *int64) taker {
	return func(o *Options, value string) error {
		n, err := bytes(value)
		*field(o) = n
		return err
	}
}

func bytes(value string) (int64, error) {
	n, err := units.RAMInBytes(value)
	if err != nil || n < 0 {
		return 0, invalid("%.40q is not a size such as 64m or 2g", value)
	}
	return n, nil
}

func memorySwap(o *Options, value string) (err error) {
	if value == "-1" {
		o.MemorySwapBytes = Unlimited
		return nil
	}
	o.MemorySwapBytes, err = bytes(value)
	return err
}

func cpus(o *Options, value string) error {
	n, err := strconv.ParseFloat(value, 64)
	if err != nil || !(n >= 0 && n <= 1e6) { // NaN, too
		return invalid("%.40q is not a number of CPUs, such as 1.5", value)
	}
	o.CPUMilli = int64(math.Round(n * 1000))
	return nil
}

func cpuShares(o *Options, value string) error {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n < 0 || n > 1<<18 { // the kernel's maximum
		return invalid("%.40q is not a number from 0 to 262144", value)
	}
	o.CPUShares = n
	return nil
}

func pids(o *Options, value string) error {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n < Unlimited {
		return invalid("%.40q is not a number of processes; -1 sets no limit", value)
	}
	o.Pids = n // 0: as if it was not named
	return nil
}

func ulimit(o *Options, value string) error {
	u, err := units.ParseUlimit(value)
	if err != nil || u.Soft < -1 || u.Hard < -1 {
		return invalid("%.60q is not name=soft[:hard] with soft ≤ hard, as nofile=1024:4096", value)
	}
	l := containerizer.Rlimit{Type: "RLIMIT_" + strings.ToUpper(u.Name), Soft: uint64(u.Soft), Hard: uint64(u.Hard)} // -1: no limit
	o.Rlimits = slices.DeleteFunc(o.Rlimits, func(had containerizer.Rlimit) bool { return had.Type == l.Type })
	o.Rlimits = append(o.Rlimits, l)
	return nil
}

// capability returns the kernel's name of a capability.
func capability(value string) (string, error) {
	name := strings.TrimPrefix(strings.ToUpper(value), "CAP_")
	if name == isolator.AllCapabilities {
		return name, nil
	}
	newer := []string{"PERFMON", "BPF", "CHECKPOINT_RESTORE"} // missing from Mesos's list
	if n := v1.CapabilityInfo_Capability_value[name]; n == 0 && !slices.Contains(newer, name) {
		return "", invalid("there is no capability %.40q", value)
	}
	return "CAP_" + name, nil
}

func addCapability(o *Options, value string) error {
	name, err := capability(value)
	o.AddedCapabilities = append(o.AddedCapabilities, name)
	return err
}

func dropCapability(o *Options, value string) error {
	name, err := capability(value)
	o.Dropped = append(o.Dropped, name)
	return err
}

func device(o *Options, value string) error {
	parts := strings.Split(value, ":")
	d := containerizer.Device{Source: parts[0], Target: parts[0], Access: "rwm"}
	switch {
	case len(parts) == 2 && isAccess(parts[1]):
		d.Access = parts[1]
	case len(parts) == 2:
		d.Target = parts[1]
	case len(parts) == 3 && isAccess(parts[2]):
		d.Target, d.Access = parts[1], parts[2]
	case len(parts) != 1:
		return invalid("%.60q is not /dev/host[:/dev/container[:rwm]]", value)
	}
	if !clean(d.Source) || !clean(d.Target) {
		return invalid("%.60q is not /dev/host[:/dev/container[:rwm]] with absolute paths", value)
	}
	o.Devices = append(o.Devices, d)
	return nil
}

func isAccess(s string) bool { return s != "" && strings.Trim(s, "rwm") == "" && len(s) <= 3 }

// clean returns whether p is an absolute path in its shortest form.
func clean(p string) bool { return path.IsAbs(p) && path.Clean(p) == p }

// isName matches host names and domains.
func isName(s string) bool {
	return s != "" && len(s) <= 253 && !strings.ContainsFunc(s, func(r rune) bool {
		return r != '-' && r != '.' && r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	})
}

func groupAdd(o *Options, value string) error {
	if value == "" {
		return invalid("it names no group")
	}
	o.Groups = append(o.Groups, value)
	return nil
}

func addHost(o *Options, value string) error {
	at := strings.IndexAny(value, "=:")
	if at < 0 || !isName(value[:at]) {
		return invalid("%.60q is not name:ip", value)
	}
	ip := strings.Trim(value[at+1:], "[]")
	if ip == "host-gateway" {
		ip = "127.0.0.1" // on the host's network this is the host
	}
	if _, err := netip.ParseAddr(ip); err != nil {
		return invalid("%.60q is not name:ip", value)
	}
	o.Hosts = append(o.Hosts, ip+"\t"+value[:at])
	return nil
}

func dnsServer(o *Options, value string) error {
	if _, err := netip.ParseAddr(value); err != nil {
		return invalid("%.40q is not an IP address", value)
	}
	o.DNS.Servers = append(o.DNS.Servers, value)
	return nil
}

func dnsSearch(o *Options, value string) error {
	if !isName(value) {
		return invalid("%.40q is not a domain name", value)
	}
	o.DNS.Search = append(o.DNS.Search, value)
	return nil
}

func dnsOption(o *Options, value string) error {
	if name, n, _ := strings.Cut(value, ":"); !isName(name) || n != "" && !isName(n) {
		return invalid("%.40q is not an option such as ndots:2", value)
	}
	o.DNS.Options = append(o.DNS.Options, value)
	return nil
}

func hostname(o *Options, value string) error {
	if !isName(value) {
		return invalid("%.80q is not a host name", value)
	}
	o.Hostname = value
	return nil
}

func env(o *Options, value string) error {
	if name, _, ok := strings.Cut(value, "="); !ok || name == "" {
		return invalid("%.40q is not NAME=value", value)
	}
	o.Env = append(o.Env, value)
	return nil
}

func keyValue(_ *Options, value string) error {
	if name, _, ok := strings.Cut(value, "="); !ok || name == "" {
		return invalid("%.40q is not name=value", value)
	}
	return nil
}

func entrypoint(o *Options, value string) error {
	o.Entrypoint = &value
	return nil
}

// maxLabelBytes is containerd's bound for a label with its name.
const maxLabelBytes = 4096

const labelPrefix = "docker/"

func label(o *Options, value string) error {
	name, text, _ := strings.Cut(value, "=")
	if name == "" || len(labelPrefix)+len(value) > maxLabelBytes {
		return invalid("%.40q is not name=value of %d bytes at most", value, maxLabelBytes-len(labelPrefix))
	}
	if o.Labels == nil {
		o.Labels = make(map[string]string)
	}
	o.Labels[labelPrefix+name] = text
	return nil
}

func network(o *Options, value string) error {
	if value != "host" && value != "none" {
		return unsupported("%.60q is not supported, only host and none: %s", value, hostNetwork)
	}
	o.Network = value
	return nil
}

func pull(o *Options, value string) error {
	if value != "always" && value != "missing" {
		return unsupported("%.40q is neither always nor missing", value)
	}
	o.AlwaysPull = value == "always"
	return nil
}

func securityOpt(o *Options, value string) error {
	name, v, _ := strings.Cut(strings.Replace(value, ":", "=", 1), "=")
	switch {
	case name == "no-new-privileges" && (v == "" || v == "true"), name == "apparmor" && v == "unconfined", name == "label" && v == "disable":
		return nil
	case name == "seccomp" && v == "unconfined":
		o.Unconfined, o.Seccomp = true, ""
		return nil
	case name == "seccomp" && path.IsAbs(v):
		return unsupported("%.60q is a path: name a profile in the agent's --seccomp_config_dir", v)
	case name == "seccomp" && v != "":
		o.Unconfined, o.Seccomp = false, v
		return nil
	}
	return unsupported("%.60q is not supported, only no-new-privileges, apparmor=unconfined, "+
		"label=disable, seccomp=unconfined and seccomp=name", value)
}

func userns(o *Options, value string) error {
	if o.HostUsers = value == "host"; !o.HostUsers && value != "" {
		return unsupported("%.40q is not supported, only host", value)
	}
	return nil
}

func stopSignal(o *Options, value string) error {
	n, err := signal.ParseSignal(value)
	if o.StopSignal = int(n); err != nil || n <= 0 || n > 64 {
		return invalid("there is no signal %.40q", value)
	}
	return nil
}

func stopTimeout(o *Options, value string) error {
	n, err := strconv.Atoi(value)
	if err != nil || n < 0 || n > math.MaxInt32 {
		return invalid("%.40q is not a number of seconds", value)
	}
	d := time.Duration(n) * time.Second
	o.StopTimeout = &d
	return nil
}

// namespaced are the kernel parameters that each container has a copy of.
func namespaced(name string) bool {
	for _, prefix := range []string{"kernel.msg", "kernel.shm", "fs.mqueue.", "net."} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return name == "kernel.sem"
}

func sysctl(o *Options, value string) error {
	name, v, ok := strings.Cut(value, "=")
	if !ok || name == "" || strings.ContainsAny(name, "/ ") || strings.Contains(name, "..") {
		return invalid("%.60q is not name=value", value)
	}
	if !namespaced(name) {
		return unsupported("%.60s affects the whole machine: set it on the host, with sysctl -w", name)
	}
	if o.Sysctls == nil {
		o.Sysctls = make(map[string]string)
	}
	o.Sysctls[name] = v
	return nil
}
