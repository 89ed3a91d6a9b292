// Package readiness defines what an agent reports about a running task: that it is ready, or why it is not. The agent adds its
// Findings to each status of the task, and the orchestrator stores them as they are. Findings.Why is the only rule that judges them.
// See docs/design/services.md#readiness.
//
//mezzo:pure package
package readiness

import (
	"slices"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/readable"
)

// Findings is what an agent knows about a running task, apart from the result of its health check, for which Mesos has a field.
type Findings struct {
	Frozen bool `json:"frozen,omitempty"` // the agent has frozen the task because it was filling the disk
	// CheckReason says why the container can't run the program of its health check, or is empty. It is not stored.
	CheckReason reasons.Code `json:"-"`
	// NotListening describes a published or awaited port on which the task does not listen, and PortReason is the matching code.
	// Both may be set for a ready task, because it need not open every published port.
	NotListening string       `json:"not_listening,omitempty"`
	PortReason   reasons.Code `json:"port_reason,omitempty"`

	Listening labels.PortList `json:"listening,omitempty"` // as in the label labels.Listening
	// Unopened lists the ports for which the task still waits. The port of a host name stays here until the proxies of all agents
	// have the task's route.
	Unopened labels.PortList `json:"unopened,omitempty"`
}

// Cause says why a running task is not ready.
type Cause int

// The causes. If several apply, Why returns the first.
const (
	Ready            Cause = iota
	CheckMissing           // the container can't run the program of the health check
	Frozen                 // it was filling the disk
	Unhealthy              // its health check fails, or has not passed yet
	ServerError            // it answers requests for one of its host names with a server error
	ListensElsewhere       // it listens, but not on an awaited port, or not at a reachable address
	Unrouted               // it listens, and some proxy still lacks its route
	NotListening           // it has not opened an awaited port
)

// IsPort reports whether the task waits only for its ports.
func (c Cause) IsPort() bool { return c >= ServerError }

// Why returns Ready, or why the task is not. unhealthy is set if the task has a health check that does not pass.
func (f *Findings) Why(unhealthy bool) Cause {
	switch {
	case f.CheckReason != "":
		return CheckMissing
	case f.Frozen:
		return Frozen
	case unhealthy:
		return Unhealthy
	case f.Unopened == "":
		return Ready
	case f.PortReason == reasons.ServerError:
		return ServerError
	case f.PortReason == reasons.ListensElsewhere:
		return ListensElsewhere
	case f.NotListening == "" && f.Unopened.Without(f.Listening) == "":
		return Unrouted
	}
	return NotListening
}

// AddTo adds the findings to a status, as labels.
func (f *Findings) AddTo(s *v1.TaskStatus) {
	add := func(key, value string) {
		if value != "" {
			s.Labels = &v1.Labels{Labels: append(slices.Clip(s.GetLabels().GetLabels()), &v1.Label{Key: &key, Value: &value})}
		}
	}
	add(labels.CheckReason, string(f.CheckReason))
	if f.Frozen {
		add(labels.Frozen, "true")
	}
	add(labels.Listening, string(f.Listening))
	add(labels.AwaitPorts, string(f.Unopened))
	if f.NotListening != "" {
		add(labels.NotListening, f.NotListening)
		labels.AddReason(s, f.PortReason)
	}
}

// maxTextBytes limits Findings.NotListening.
const maxTextBytes = 400

// Of returns the findings in an agent's status of a running task. The result is safe to store: its size is bounded, and it has only
// known codes.
func Of(s *v1.TaskStatus) Findings {
	value := func(key string) string { return labels.Value(s.GetLabels(), key) }
	ports := func(key string) labels.PortList { return labels.ListPorts(labels.PortList(value(key)).Ports()) }
	code := func(key string, known ...reasons.Code) reasons.Code {
		if code := reasons.Code(value(key)); slices.Contains(known, code) {
			return code
		}
		return ""
	}
	return Findings{
		Frozen:       value(labels.Frozen) != "",
		CheckReason:  code(labels.CheckReason, reasons.CommandNotFound, reasons.CommandNotExecutable),
		NotListening: readable.Cut(value(labels.NotListening), maxTextBytes),
		PortReason:   code(labels.Reason, reasons.NotListening, reasons.ListensElsewhere, reasons.ServerError),
		Listening:    ports(labels.Listening),
		Unopened:     ports(labels.AwaitPorts),
	}
}
