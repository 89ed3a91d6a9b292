package launch

import (
	"math"

	v1 "mezzo/api/mesos/v1"
)

// checkProbes validates a task's probes: its health check and its general check (TaskInfo.check).
func checkProbes(i *v1.TaskInfo) error {
	if h := i.GetHealthCheck(); h != nil {
		hasConfig := map[v1.HealthCheck_Type]bool{
			v1.HealthCheck_COMMAND: h.GetCommand().GetValue() != "", v1.HealthCheck_HTTP: h.Http != nil, v1.HealthCheck_TCP: h.Tcp != nil,
		}[h.GetType()]
		if !hasConfig {
			return invalid("health_check: type %s is unknown, or the field for that type is missing", h.GetType())
		}
		err := checkTimes("health_check", h.GetDelaySeconds(), h.GetIntervalSeconds(), h.GetTimeoutSeconds(), h.GetGracePeriodSeconds())
		if err != nil {
			return err
		}
		if err := checkPorts("health_check", h.GetHttp().GetPort(), h.GetTcp().GetPort()); err != nil {
			return err
		}
		if _, err := checkCommand("health_check", h.GetCommand()); err != nil {
			return err
		}
	}
	if c := i.GetCheck(); c != nil {
		command := c.GetCommand().GetCommand()
		hasConfig := map[v1.CheckInfo_Type]bool{
			v1.CheckInfo_COMMAND: command.GetValue() != "", v1.CheckInfo_HTTP: c.Http != nil, v1.CheckInfo_TCP: c.Tcp != nil,
		}[c.GetType()]
		if !hasConfig {
			return invalid("check: type %s is unknown, or the field for that type is missing", c.GetType())
		}
		if err := checkTimes("check", c.GetDelaySeconds(), c.GetIntervalSeconds(), c.GetTimeoutSeconds()); err != nil {
			return err
		}
		if err := checkPorts("check", c.GetHttp().GetPort(), c.GetTcp().GetPort()); err != nil {
			return err
		}
		if _, err := checkCommand("check", command); err != nil {
			return err
		}
	}
	return nil
}

// maxSeconds is the longest duration allowed in a check. It is more than a century, but still fits
// into a time.Duration.
const maxSeconds = 4e9

func checkTimes(field string, seconds ...float64) error {
	for _, s := range seconds {
		if !(s >= 0 && s <= maxSeconds) { // this form also rejects NaN
			return invalid("%s: %v is not a valid number of seconds", field, s)
		}
	}
	return nil
}

func checkPorts(field string, ports ...uint32) error {
	for _, p := range ports {
		if p > math.MaxUint16 {
			return invalid("%s: %d is not a valid port", field, p)
		}
	}
	return nil
}

// checkCommand validates a command that runs in an existing container, such as that of a check, and
// returns its environment as NAME=value pairs. A nil command, as in an HTTP or TCP check, is valid.
// Errors are prefixed with the given field name.
func checkCommand(field string, c *v1.CommandInfo) (env []string, err error) {
	for _, v := range c.GetEnvironment().GetVariables() {
		if v.GetType() != v1.Environment_Variable_VALUE {
			return nil, unsupported("%s: variable %q of type %s is not supported", field, v.GetName(), v.GetType())
		}
		env = append(env, v.GetName()+"="+v.GetValue())
	}
	if len(c.GetUris()) > 0 {
		return nil, unsupported("%s: command.uris is not supported", field)
	}
	return env, nil
}

// Environment returns the variables of a check's command, which are added to the task's own.
func Environment(c *v1.CommandInfo) []string {
	env, _ := checkCommand("", c) // checkProbes has already validated c
	return env
}
