package dockerrun

import (
	"fmt"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/containerizer/settings"
	"mezzo/internal/spell"
	"mezzo/isolator"
)

// Options are the container settings that Parse derives from a list of docker run parameters. A
// field has its zero value if no parameter sets it.
type Options struct {
	settings.Settings // rlimits, devices, DNS, sysctls and other settings for the runtime

	CPUMilli         int64 // CPU limit, in thousandths of a CPU
	CPUShares        int64 // CPU weight; 1024 for a whole CPU
	MemoryBytes      int64 // memory limit
	ReservationBytes int64 // memory that is protected from reclaim when the machine runs short
	MemorySwapBytes  int64 // limit for memory and swap together, or Unlimited
	GPUs             int64 // number of GPUs, or Unlimited for all that the task has
	Pids             int64 // limit on processes and threads, or Unlimited

	IO isolator.IOLimits // the blkio-… and device-…-bps and -iops options

	AddedCapabilities []string // names such as "CAP_NET_ADMIN", or "ALL"
	HostUsers         bool     // root in the container is root of the host

	Hostname   string            // the container's host name
	User       string            // user[:group] that the command runs as
	WorkingDir string            // directory that the command starts in
	Env        []string          // variables, as NAME=value
	Entrypoint *string           // replaces the image's entry point; "" removes it
	Labels     map[string]string // the container's labels; each name begins with "docker/"
	Volumes    []Volume          // mounts from --volume and --mount

	Health Health // the health-… options and no-healthcheck

	Terminal    bool           // --tty: the command gets a terminal
	Stdin       bool           // --interactive: the command accepts input; needs a terminal
	AlwaysPull  bool           // ask the registry even if the image is on this machine
	StopSignal  int            // number of the signal that asks the task to end
	StopTimeout *time.Duration // time between that signal and SIGKILL
}

// Unlimited is the value of Options.MemorySwapBytes or Options.Pids that removes the limit.
const Unlimited = -1

// Volume is a mount requested with `--volume` or `--mount`. Its source is a path on the host
// (HostPath) or a named volume (Name). If both are empty, it is an anonymous volume: a directory
// that lasts as long as the container.
type Volume struct {
	HostPath, Name string
	Target         string
	ReadOnly       bool
	NoCopy         bool // don't populate a new volume with the image's files at Target
}

// Limits on the input of Parse.
const (
	maxParameters = 512
	maxValueBytes = 32 << 10
)

// Parameter is one option: its name, without dashes, and its value.
type Parameter struct{ Key, Value string }

// Parse converts parameters to Options, applying them in order. If a single-valued option is
// repeated, the last value wins. Error messages include the name of the option.
//
// Errors: errs.Invalid if docker would reject the parameter too, errs.Unsupported if mezzo does not
// support the option or its value.
func Parse(ps []Parameter) (*Options, error) {
	if len(ps) > maxParameters {
		return nil, fmt.Errorf("too many parameters: %d, the limit is %d: %w", len(ps), maxParameters, errs.Invalid)
	}
	o := &Options{}
	for _, p := range ps {
		if err := o.apply(p); err != nil {
			return nil, fmt.Errorf("--%.40s: %w", p.Key, err)
		}
	}
	return o, nil
}

// apply looks up p's option among those of docker run, and parses its value into o.
func (o *Options) apply(p Parameter) error {
	if len(p.Value) > maxValueBytes {
		return invalid("value is too long: %d bytes, the limit is %d", len(p.Value), maxValueBytes)
	}
	if strings.ContainsRune(p.Value, 0) {
		return invalid("value must not contain a NUL byte")
	}
	opt := findOption(p.Key)
	switch {
	case opt == nil:
		if near := spell.Closest(p.Key, optionNames()); near != "" {
			return invalid("docker run has no such option; did you mean %s?", near)
		}
		return invalid("docker run has no such option")
	case opt.parse == nil: // docker has this option, but mezzo does not support it; opt.Text says why
		return fmt.Errorf("%s: %w", opt.Text, errs.Unsupported)
	}
	return opt.parse(o, p.Value)
}

func invalid(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Invalid)...)
}

func unsupported(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Unsupported)...)
}
