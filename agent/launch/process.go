package launch

import (
	"math"
	"slices"
	"strings"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
)

// defaultWindow is the size of a terminal if the client does not specify one.
var defaultWindow = containerizer.Window{Rows: 24, Columns: 80}

// Process builds the spec of an additional process that an API call runs in a task's existing
// container, like `docker exec`. It rejects settings that would need a separate container.
func Process(c *v1.CommandInfo, info *v1.ContainerInfo) (containerizer.ExecSpec, error) {
	switch {
	case c.GetValue() == "":
		return containerizer.ExecSpec{}, invalid("command.value is missing")
	case len(c.GetUris()) > 0:
		return containerizer.ExecSpec{}, unsupported("command.uris: not supported for a command in a task's container")
	case info.GetMesos().GetImage() != nil || info.GetDocker() != nil || len(info.GetVolumes()) > 0:
		return containerizer.ExecSpec{}, unsupported("container: the command runs in the task's own container")
	}
	env, err := checkCommand("command.environment", c)
	if err != nil {
		return containerizer.ExecSpec{}, err
	}
	s := containerizer.ExecSpec{Shell: c.GetShell(), Value: c.GetValue(), Args: c.GetArguments(), Env: env, User: c.GetUser()}
	s.Detached = Detaches(c)
	s.Env = slices.DeleteFunc(s.Env, func(pair string) bool {
		name, value, _ := strings.Cut(pair, "=")
		if name == labels.ExecWorkingDir {
			s.WorkingDir = value
		}
		return name == labels.ExecWorkingDir || name == labels.ExecDetach
	})
	if info.GetTtyInfo() != nil {
		w, err := Window(info.GetTtyInfo())
		if err != nil {
			return containerizer.ExecSpec{}, err
		}
		if w.Rows == 0 || w.Columns == 0 { // allowed when resizing, but not as the initial size
			w = defaultWindow
		}
		s.TTY = &w
	}
	return s, nil
}

// Detaches reports whether the process of a command outlives the call that starts it.
func Detaches(c *v1.CommandInfo) bool {
	return slices.ContainsFunc(c.GetEnvironment().GetVariables(), func(v *v1.Environment_Variable) bool {
		return v.GetName() == labels.ExecDetach && v.GetValue() == "true"
	})
}

// Window returns the terminal size that a client asks for. It may be 0×0: to make a program
// redraw, clients set 0×0 and then the old size again.
func Window(t *v1.TTYInfo) (containerizer.Window, error) {
	if t.GetWindowSize() == nil {
		return defaultWindow, nil
	}
	rows, columns := t.GetWindowSize().GetRows(), t.GetWindowSize().GetColumns()
	if rows > math.MaxUint16 || columns > math.MaxUint16 {
		return containerizer.Window{}, invalid("tty_info: a terminal of %d rows and %d columns is too large", rows, columns)
	}
	return containerizer.Window{Rows: uint16(rows), Columns: uint16(columns)}, nil
}
