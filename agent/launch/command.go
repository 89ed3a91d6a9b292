package launch

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
)

// defaultPath is the PATH of commands without an image.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// applyCommand sets the command line, the user and the environment in s from the task's CommandInfo.
// s.Image must already be set, because the defaults depend on it.
func applyCommand(s *containerizer.Spec, t Task) error {
	c := t.Info.GetCommand()
	if err := applyArgv(s, t.Info); err != nil {
		return err
	}
	s.User = c.GetUser()
	if s.User == "" && s.Image == "" { // with an image, the default is the image's user
		s.User = t.Grant.DefaultUser(t.Framework.GetUser())
	}
	if strings.ContainsRune(s.User, 0) {
		return invalid("user %q contains a NUL byte", s.User)
	}
	return applyEnvironment(s, t)
}

// applyArgv sets the command line by the rules of the container's type.
//
// Source: mesos container-image.md (MESOS), docker/docker.cpp (DOCKER).
func applyArgv(s *containerizer.Spec, info *v1.TaskInfo) error {
	c := info.GetCommand()
	s.Shell = c.GetShell()
	s.Value = c.GetValue()
	s.Args = c.GetArguments()
	for _, a := range append([]string{s.Value}, s.Args...) {
		if strings.ContainsRune(a, 0) {
			return invalid("command %q contains a NUL byte", a)
		}
	}
	switch {
	case s.Shell && s.Value == "":
		return invalid("command.value is missing, and command.shell is true")
	case s.Shell:
		s.Args = nil
	case isDocker(info.GetContainer()):
		// Value and arguments go to the image's entry point.
		if s.Value != "" {
			s.Args = append([]string{s.Value}, s.Args...)
		}
		s.Value = ""
	case s.Value == "" && s.Image == "":
		return invalid("command.value is missing, and there is no image to provide a default")
	}
	return nil
}

// applyEnvironment sets a task's environment variables. In order of decreasing precedence, they come
// from the scheduler, from the agent (the MESOS_* variables), from the image, and from the agent's
// operator (t.Environment). The first two go into s.Env and the last into s.BaseEnv, so that the
// containerizer can put the image's variables in between.
func applyEnvironment(s *containerizer.Spec, t Task) error {
	sandboxInContainer := s.Sandbox
	if s.Image != "" {
		sandboxInContainer = containerizer.SandboxPath
	}
	task := t.Info.GetTaskId().GetValue()
	executor := string(t.Executor)
	if executor == "" {
		executor = task // a command task is its own executor
	}
	env := []string{
		"MESOS_SANDBOX=" + sandboxInContainer,
		"MESOS_DIRECTORY=" + s.Sandbox,
		"MESOS_TASK_ID=" + task,
		"MESOS_EXECUTOR_ID=" + executor,
		"MESOS_FRAMEWORK_ID=" + t.Framework.GetId().GetValue(),
		"MESOS_AGENT_ID=" + string(t.Agent),
		"MESOS_SLAVE_ID=" + string(t.Agent),
		"MESOS_SLAVE_PID=slave(1)@" + t.Endpoint,
		"MESOS_AGENT_ENDPOINT=" + t.Endpoint,
		"MESOS_CONTAINER_ID=" + string(t.Container),
		"MESOS_CHECKPOINT=" + map[bool]string{true: "1", false: "0"}[t.Framework.GetCheckpoint()],
	}
	if t.Token != "" {
		env = append(env, "MESOS_EXECUTOR_AUTHENTICATION_TOKEN="+t.Token)
	}
	for _, name := range slices.Sorted(maps.Keys(t.Environment)) {
		s.BaseEnv = append(s.BaseEnv, name+"="+t.Environment[name])
	}
	if _, set := t.Environment["PATH"]; s.Image == "" && !set {
		env = append(env, "PATH="+defaultPath)
	}
	if r := t.Info.GetResources(); len(r) > 0 && r[0].GetAllocationInfo().GetRole() != "" {
		env = append(env, "MESOS_ALLOCATION_ROLE="+r[0].GetAllocationInfo().GetRole())
	}
	for _, v := range t.Info.GetCommand().GetEnvironment().GetVariables() {
		value, err := variableValue(v, t.Secrets)
		if err != nil {
			return fmt.Errorf("command.environment: variable %q: %w", v.GetName(), err)
		}
		switch name := v.GetName(); {
		case name == "" || strings.ContainsAny(name, "=\x00"):
			return invalid("command.environment: %q is not a valid variable name", name)
		case strings.ContainsRune(value, 0):
			return invalid("command.environment: value of %q contains a NUL byte", name)
		default:
			env = append(env, name+"="+value)
		}
	}
	s.Env = lastOfEachName(env)
	return nil
}

// lastOfEachName returns the KEY=VALUE pairs of env without those that a later one overrides.
func lastOfEachName(env []string) []string {
	var kept []string
	seen := make(map[string]bool, len(env))
	for _, kv := range slices.Backward(env) {
		if name, _, _ := strings.Cut(kv, "="); !seen[name] {
			seen[name] = true
			kept = append(kept, kv)
		}
	}
	slices.Reverse(kept)
	return kept
}
