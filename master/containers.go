package master

import (
	"fmt"
	"slices"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/usage"
	"mezzo/master/core"
	"mezzo/master/httpapi"
	"mezzo/master/loop"
)

// Containers calls visit for each task that may be running and for each executor, with the principal of its
// framework. The container is nil if there is none, and must not be changed.
//
// Errors: errs.Unavailable unless this master leads, and after a failover until each agent is back or unreachable.
func (m *Master) Containers(visit func(principal string, c *v1.ContainerInfo)) error {
	l := m.loop()
	l.DropView() // the caller must see the latest launch
	view, err := l.View(loop.OwnAccount)
	if err != nil {
		return err
	}
	snapshot := view.Snapshot()
	if n := len(snapshot.Recovered); n > 0 {
		return fmt.Errorf("%d agent(s) have not reported their tasks to this leader yet: %w", n, errs.Unavailable)
	}
	for _, f := range snapshot.Frameworks {
		for _, t := range slices.Concat(f.Tasks, f.Unreachable) {
			if !t.Ended() {
				visit(f.Info.GetPrincipal(), t.Info.GetContainer())
			}
		}
		for _, x := range f.Executors {
			visit(f.Info.GetPrincipal(), x.Info.GetContainer())
		}
	}
	return nil
}

// Tasks calls visit for each task that may be running in one of the wanted frameworks. Neither may change its argument.
//
// Errors: errs.Unavailable unless this master leads.
func (m *Master) Tasks(wanted func(*v1.FrameworkInfo) bool, visit func(*v1.Task)) error {
	var found []*v1.Task
	err := m.loop().Inspect(loop.OwnAccount, func(c *core.Core) { found = c.LiveTasks(wanted) })
	for _, t := range found {
		visit(t)
	}
	return err
}

// Usage returns the tasks of GET_USAGE without the completed ones, of which the master remembers tens of thousands. The caller
// must not change them.
//
// Errors: errs.Unavailable unless this master leads.
func (m *Master) Usage() ([]*usage.TaskUsage, error) {
	s, err := m.Snapshot()
	if err != nil {
		return nil, err
	}
	return httpapi.Usage(s.WithoutCompleted()).GetTasks(), nil
}
