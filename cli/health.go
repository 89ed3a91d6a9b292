package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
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

// healthCheck validates the flags and builds the task's health check. It returns nil if the user
// asked for none.
func (h *healthSpec) healthCheck() (*v1.HealthCheck, error) {
	if h.delay < 0 || h.interval < 0 || h.timeout < 0 || h.grace < 0 {
		return nil, errors.New("--health-delay, --health-interval, --health-timeout and --health-grace can't be negative")
	}
	c := &v1.HealthCheck{
		DelaySeconds:       proto.Float64(h.delay.Seconds()),
		IntervalSeconds:    proto.Float64(h.interval.Seconds()),
		TimeoutSeconds:     proto.Float64(h.timeout.Seconds()),
		GracePeriodSeconds: proto.Float64(h.grace.Seconds()), ConsecutiveFailures: &h.failures,
	}
	given := 0
	if h.command != "" {
		given++
		c.Type = v1.HealthCheck_COMMAND.Enum()
		c.Command = &v1.CommandInfo{Value: &h.command}
	}
	if h.http != "" {
		given++
		text, path, _ := strings.Cut(h.http, "/")
		port, err := parsePort("--health-http", text)
		if err != nil {
			return nil, err
		}
		c.Type = v1.HealthCheck_HTTP.Enum()
		c.Http = &v1.HealthCheck_HTTPCheckInfo{Port: &port, Path: proto.String("/" + path)}
	}
	if h.tcp != "" {
		given++
		port, err := parsePort("--health-tcp", h.tcp)
		if err != nil {
			return nil, err
		}
		c.Type = v1.HealthCheck_TCP.Enum()
		c.Tcp = &v1.HealthCheck_TCPCheckInfo{Port: &port}
	}
	switch given {
	case 0:
		return nil, nil
	case 1:
		return c, nil
	}
	return nil, errors.New("a task can have only one health check: use one of --health-cmd, --health-http and --health-tcp")
}

func parsePort(flag, text string) (uint32, error) {
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		return 0, fmt.Errorf("%s %q: want a port from 1 to 65535", flag, text)
	}
	return uint32(port), nil
}

// healthSuffix returns the suffix for a task's state, such as " (healthy)". s may be nil.
func healthSuffix(s *v1.TaskStatus) string {
	switch {
	case s == nil || s.Healthy == nil || isTerminal(s.GetState()):
		return ""
	case s.GetHealthy():
		return " (healthy)"
	}
	return " (unhealthy)"
}
