package core

import (
	"cmp"
	"time"

	"mezzo/api/mezzo/services/spec"
)

// The tasks of a service with busy=DURATION take so long to stop. grace=DURATION is its stop_grace_period.
func init() {
	serviceKeys["busy"] = func(s *spec.Service, value string) { s.Task.Labels = map[string]string{"busy": value} }
	serviceKeys["grace"] = func(s *spec.Service, value string) { s.Task.StopGrace = spec.Duration(duration(value)) }
}

// stopTime returns how long the task takes to end after a kill.
func (p *process) stopTime() time.Duration { return duration(cmp.Or(p.Spec.Task.Labels["busy"], "1s")) }
