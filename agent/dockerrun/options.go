package dockerrun

import (
	"fmt"
	"strings"
	"time"

	"mezzo/containerizer"
	"mezzo/internal/errs"
	"mezzo/internal/spell"
)

// Options are the settings that a list of parameters asks for. A zero value means that
// no parameter names it.
type Options struct {
	containerizer.Settings

	CPUMilli         int64 // CPU limit, in 1/1000
	CPUShares        int64 // CPU weight; 1024 for a whole CPU
	MemoryBytes      int64 // memory limit
	ReservationBytes int64 // memory that is protected when the machine runs out
	MemorySwapBytes  int64 // limit for memory and swap together, or Unlimited
	Pids             int64 // limit on processes and threads, or Unlimited

	AddedCapabilities []string // names such as "CAP_NET_ADMIN", or "ALL"
	HostUsers         bool     // root in the container is root of the host

	Hostname   string            // the container's host name
	User       string            // user[:group] that the command runs as
	WorkingDir string            // directory that the command starts in
	Env        []string          // variables, as NAME=value
	Entrypoint *string           // replaces the image's entry point; "" removes it
	Labels     map[string]string // the container's labels; each name begins with labelPrefix
	Volumes    []Volume          // mounts from --volume and --mount
	Network    string            // "host" or "none"

	Terminal    bool           // --tty: the command gets a terminal
	Stdin       bool           // --interactive: the command accepts input; needs a terminal
	AlwaysPull  bool           // ask the registry even if the image is on this machine
	StopSignal  int            // number of the signal that asks the task to end
	StopTimeout *time.Duration // time between that signal and SIGKILL
}

// Unlimited is an amount without bound.
const Unlimited = -1

// Volume is what `--volume` and `--mount` name: a path of the host, a volume by
// its name, or, with neither, a directory that lasts as long as the container.
type Volume struct {
	HostPath, Name string
	Target         string
	ReadOnly       bool
	NoCopy         bool // a new volume stays empty, whatever the image has there
}

// Bounds of a list of parameters.
const (
	maxParameters = 512
	maxValueBytes = 32 << 10
)

// Parameter is one option: its name, without dashes, and its value.
type Parameter struct{ Key, Value string }

// Parse reads parameters in order. If an option that takes a single value is repeated, the last value
// counts.
//
// Errors name the option: errs.Invalid if docker refuses the value as well,
// errs.Unsupported if mezzo lacks the option or the value.
func Parse(ps []Parameter) (*Options, error) {
	if len(ps) > maxParameters {
		return nil, fmt.Errorf("%d parameters are more than %d: %w", len(ps), maxParameters, errs.Invalid)
	}
	o := &Options{}
	for _, p := range ps {
		if err := o.take(p); err != nil {
			return nil, fmt.Errorf("--%.40s: %w", p.Key, err)
		}
	}
	return o, nil
}

func (o *Options) take(p Parameter) error {
	if len(p.Value) > maxValueBytes {
		return invalid("its value has %d bytes, more than %d", len(p.Value), maxValueBytes)
	}
	if strings.ContainsRune(p.Value, 0) {
		return invalid("its value has a NUL")
	}
	opt := find(p.Key)
	switch {
	case opt == nil:
		if near := spell.Closest(p.Key, names()); near != "" {
			return invalid("docker run has no such option; did you mean %s?", near)
		}
		return invalid("docker run has no such option")
	case opt.take == nil:
		return fmt.Errorf("%s: %w", opt.Text, errs.Unsupported)
	}
	return opt.take(o, p.Value)
}

func invalid(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Invalid)...)
}

func unsupported(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Unsupported)...)
}
