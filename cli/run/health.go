package run

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services/spec"
)

// healthSpec holds the values of the --health-… flags of `mezzo run`.
type healthSpec struct {
	command, http, tcp              string
	delay, interval, timeout, grace time.Duration
	failures                        uint32
}

func (h *healthSpec) addFlags(f *pflag.FlagSet) {
	f.StringVar(&h.command, "health-cmd", "", "shell `command` to run in the container; exit code 0 means that the task is healthy")
	f.StringVar(&h.http, "health-http", "", "`PORT[/PATH]` to request; a status from 200 to 399 means that the task is healthy")
	f.StringVar(&h.tcp, "health-tcp", "", "`PORT` to connect to; if it accepts, the task is healthy")
	f.DurationVar(&h.delay, "health-delay", 0, "time from the start to the first check")
	f.DurationVar(&h.interval, "health-interval", 10*time.Second, "time between checks")
	f.DurationVar(&h.timeout, "health-timeout", 20*time.Second, "time after which a check fails; 0: never")
	f.DurationVar(&h.grace, "health-grace", 10*time.Second,
		"time after the start in which failures don't count, unless the task was healthy before")
	f.Uint32Var(&h.failures, "health-failures", 3, "`number` of failures in a row after which the task is killed")
}

// apply validates the flags and gives t its health check. Without one of them it has none, because a check of the image is meant
// for the image's own command.
func (h *healthSpec) apply(t *spec.Task) (err error) {
	if h.delay < 0 || h.interval < 0 || h.timeout < 0 || h.grace < 0 {
		return failure.Invalid.Errorf("--health-delay, --health-interval, --health-timeout and --health-grace can't be negative")
	}
	const never, endless = 366 * 24 * time.Hour, 1_000_000 // the most that a spec allows
	t.Health = &spec.Health{
		Delay: spec.Duration(h.delay), Interval: spec.Duration(h.interval), Timeout: spec.Duration(cmp.Or(h.timeout, never)),
		StartPeriod: spec.Duration(h.grace), Retries: int(min(cmp.Or(h.failures, endless), endless)),
	}
	switch given := h.command + h.http + h.tcp; given {
	case "":
		t.Health = &spec.Health{Disabled: true}
	case h.command:
		t.Health.Command = []string{"/bin/sh", "-c", h.command}
	case h.http:
		port, path, _ := strings.Cut(h.http, "/")
		t.Health.HTTP = &spec.HTTPCheck{Path: "/" + path}
		t.Health.HTTP.Port, err = parsePort("--health-http", port)
	case h.tcp:
		t.Health.TCPPort, err = parsePort("--health-tcp", h.tcp)
	default:
		err = failure.Invalid.Errorf("a task can have only one health check: use one of --health-cmd, --health-http and --health-tcp")
	}
	return err
}

func parsePort(flag, text string) (int, error) {
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		return 0, failure.Invalid.Errorf("%s %q: want a port from 1 to 65535", flag, text)
	}
	return int(port), nil
}
