package catalog

import (
	"strings"
	"time"

	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/teams"
)

// shortLife is how long a task must have run for its failure to count towards a crash loop of a service that is well now.
// A replica whose tasks end sooner is healthy only after one of them has stayed up, which solves that loop.
const shortLife = time.Minute

// serviceKey has a team, and "PROJECT/SERVICE" in lower case.
type serviceKey struct{ team, name string }

// serviceIndex finds the service of a task. It is nil if the services are not known.
type serviceIndex map[serviceKey]*Service

func indexServices(list []Service) serviceIndex {
	if list == nil {
		return nil
	}
	index := make(serviceIndex, len(list))
	for i := range list {
		index[serviceKey{list[i].Team, strings.ToLower(list[i].Name)}] = &list[i]
	}
	return index
}

// judge reports whether the failure of an ended task is solved, and whether its service is well now. A failure is solved if
// its service was removed or changed afterwards, or if the task was short-lived and the service has recovered. Only a change
// solves an out-of-memory kill, because it will happen again. Both results are false for the tasks of other frameworks.
func (index serviceIndex) judge(t *task) (solved, well bool) {
	if index == nil || !t.isEnded || !t.framework.isBuiltIn() || t.label(labels.Project) == "" {
		return false, false
	}
	x := index[serviceKey{teams.Of(t.account.principal), strings.TrimPrefix(t.name, "pull:")}]
	if x == nil || timeOf(t.ended).Before(x.Changed) {
		return true, false
	}
	return x.Well && !t.memoryKilled && t.ended-t.started < shortLife.Seconds(), x.Well
}
