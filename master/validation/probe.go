package validation

import (
	"fmt"

	v1 "mezzo/api/mesos/v1"
)

// probe holds the fields that TaskInfo.check and TaskInfo.health_check have in common, so that one
// function can validate both.
type probe struct {
	name         string // name of the field, for errors
	kind         string // COMMAND, HTTP or TCP
	command      *v1.CommandInfo
	hasKindField bool      // whether the field for this kind (command, http or tcp) is set
	path         string    // the path of an HTTP check
	seconds      []float64 // all its durations
}

// InferHealthCheck sets the type of a task's health check if it is missing, and exactly one of
// the fields command, http and tcp is set. Mesos does so for LAUNCH, because old frameworks
// don't set the type: the first health checks had none. TaskInfo.check always had a type.
func InferHealthCheck(t *v1.TaskInfo) {
	h := t.GetHealthCheck()
	if h == nil || h.Type != nil {
		return
	}
	switch command, http, tcp := h.Command != nil, h.Http != nil, h.Tcp != nil; {
	case command && !http && !tcp:
		h.Type = v1.HealthCheck_COMMAND.Enum()
	case http && !command && !tcp:
		h.Type = v1.HealthCheck_HTTP.Enum()
	case tcp && !command && !http:
		h.Type = v1.HealthCheck_TCP.Enum()
	}
}

// checkProbes validates a task's check and health check, if it has them.
func checkProbes(t *v1.TaskInfo) error {
	var probes []probe
	if c := t.GetCheck(); c != nil {
		p := probe{name: "check", kind: c.GetType().String(), command: c.GetCommand().GetCommand(), path: c.GetHttp().GetPath()}
		p.hasKindField = map[string]bool{"COMMAND": p.command != nil, "HTTP": c.Http != nil, "TCP": c.Tcp != nil}[p.kind]
		p.seconds = []float64{c.GetDelaySeconds(), c.GetIntervalSeconds(), c.GetTimeoutSeconds()}
		probes = append(probes, p)
	}
	if h := t.GetHealthCheck(); h != nil {
		if s := h.GetHttp().GetScheme(); s != "" && s != "http" && s != "https" {
			return invalid("health_check: scheme %q is neither http nor https", s)
		}
		p := probe{name: "health_check", kind: h.GetType().String(), command: h.GetCommand(), path: h.GetHttp().GetPath()}
		p.hasKindField = map[string]bool{"COMMAND": p.command != nil, "HTTP": h.Http != nil, "TCP": h.Tcp != nil}[p.kind]
		p.seconds = []float64{h.GetDelaySeconds(), h.GetIntervalSeconds(), h.GetTimeoutSeconds(), h.GetGracePeriodSeconds()}
		probes = append(probes, p)
	}
	for _, p := range probes {
		if err := p.check(); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	return nil
}

func (p probe) check() error {
	switch {
	case !p.hasKindField:
		return invalid("type %v is unknown, or the field for it is missing", p.kind)
	case p.kind == "COMMAND" && p.command.Value == nil:
		return invalid("the command has no value")
	case p.kind == "HTTP" && p.path != "" && p.path[0] != '/':
		return invalid("path %q does not start with a slash", p.path)
	}
	for _, s := range p.seconds {
		if !(s >= 0) { // also rejects NaN
			return invalid("a duration of %v s is negative", s)
		}
	}
	return checkEnvironment(p.command)
}
