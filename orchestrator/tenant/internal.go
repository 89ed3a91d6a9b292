package tenant

import (
	"context"
	"fmt"
	"slices"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
)

// This file decides which networks of a new spec are internal. A network has no record of its own, so each spec stores the answer.
// See docs/design/network.md#internal-networks.

// networkUse is what the specs in use say about one network.
type networkUse struct {
	declaredHere      bool // the submitting project has declared it as internal
	declaredElsewhere bool // another project does
	inherited         bool // some spec has it in InternalElsewhere
	ordinary          bool // some service is in it, and does not know it as internal
}

// isInternal reports whether the network is internal for a task whose own project does not declare that. A guest only borrows the
// network: it is external, or the task is a one-off job. For guests, a network stays internal after its owner was removed.
func (u networkUse) isInternal(isGuest bool) bool {
	return u.declaredElsewhere || isGuest && u.inherited && !u.ordinary
}

// networkUses returns the use of each network, as a project sees it. The project is empty for a one-off job.
func networkUses(inUse []state.Granted, project string) map[string]networkUse {
	uses := map[string]networkUse{}
	for _, v := range inUse {
		task := &v.Spec.Task
		for _, n := range task.Networks {
			u := uses[n.Name]
			switch declares := slices.Contains(task.InternalNetworks, n.Name); {
			case !task.IsInternal(n.Name):
				u.ordinary = u.ordinary || v.Project != ""
			case !declares || v.Project == "":
				u.inherited = true
			case v.Project == project:
				u.declaredHere = true
			default:
				u.declaredElsewhere = true
			}
			uses[n.Name] = u
		}
	}
	return uses
}

// confineProject completes the internal networks of the submitted services, and adds the reasons why they can't be honoured.
func (t *tenant) confineProject(ctx context.Context, s *api.Submission, found *problems) {
	inUse := t.core.InUse()
	uses := networkUses(inUse, s.Project.Name)
	declared := map[string]bool{}
	for i := range s.Project.Services {
		for _, name := range s.Project.Services[i].Task.InternalNetworks {
			declared[name] = true
		}
	}
	for i := range s.Project.Services {
		service := &s.Project.Services[i]
		found.add(service.Name, confine(&service.Task, declared, func(name string) bool {
			return uses[name].isInternal(slices.Contains(s.ExternalNetworks, name))
		}))
	}
	if len(declared) > 0 {
		found.add("", t.requireInternalNetworks(ctx))
		found.add("", checkGuests(inUse, s.Project.Name, declared, uses))
	}
}

// confineJob is confineProject for a one-off job.
func (t *tenant) confineJob(ctx context.Context, job *spec.Service, found *problems) {
	task := &job.Task
	declared := map[string]bool{}
	for _, name := range task.InternalNetworks {
		declared[name] = true
	}
	var uses map[string]networkUse
	if slices.ContainsFunc(task.Networks, func(n spec.Network) bool { return n.Name != "" }) { // Most jobs need no search.
		uses = networkUses(t.core.InUse(), "")
	}
	found.add("", confine(task, declared, func(name string) bool { return uses[name].isInternal(true) }))
	if len(task.InternalNetworks) > 0 {
		found.add("", t.requireInternalNetworks(ctx))
	}
}

// confine sets a task's two lists of internal networks. It returns an errs.Invalid if the task then can't have its published ports.
func confine(task *spec.Task, declared map[string]bool, isInternalElsewhere func(network string) bool) error {
	task.InternalNetworks, task.InternalElsewhere = nil, nil
	for _, n := range task.Networks {
		if declared[n.Name] {
			task.InternalNetworks = append(task.InternalNetworks, n.Name)
		} else if isInternalElsewhere(n.Name) {
			task.InternalElsewhere = append(task.InternalElsewhere, n.Name)
		}
	}
	if task.Confined() && slices.ContainsFunc(task.Ports, func(p spec.Port) bool { return p.Host == "" }) {
		return fmt.Errorf("ports: it can't publish a port, because it is only in internal networks, such as %s; "+
			"add another network, or remove the port: %w", task.Networks[0].Name, errs.Invalid)
	}
	return nil
}

// checkGuests returns an errs.Conflict if a network that becomes internal has a task of another project, or a job, that would
// have to lose its way out. A submission changes only its own project, so that task would stay open.
func checkGuests(inUse []state.Granted, project string, declared map[string]bool, uses map[string]networkUse) error {
	isNew := func(n spec.Network) bool { return declared[n.Name] && !uses[n.Name].declaredHere }
	for _, v := range inUse {
		task := &v.Spec.Task
		staysOrdinary := func(n spec.Network) bool {
			return !declared[n.Name] && !uses[n.Name].declaredElsewhere && !task.IsInternal(n.Name)
		}
		i := slices.IndexFunc(task.Networks, isNew)
		if i < 0 || v.Project == project || task.Confined() || len(task.CNI) > 0 || slices.ContainsFunc(task.Networks, staysOrdinary) {
			continue
		}
		if v.Project == "" {
			return fmt.Errorf("the network %s can't become internal while the job %s is in it, which would still reach the outside; "+
				"wait for that job, or kill it: %w", task.Networks[i].Name, v.Spec.Name, errs.Conflict)
		}
		return fmt.Errorf("the network %s can't become internal while %s is in it, which would still reach the outside; "+
			"run `mezzo down %[2]s` first, and deploy that service again afterwards: %w",
			task.Networks[i].Name, v.Project+"/"+v.Spec.Name, errs.Conflict)
	}
	return nil
}

// requireInternalNetworks returns an errs.Unsupported while the cluster may have a machine that ignores internal networks.
func (t *tenant) requireInternalNetworks(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, usesPatience)
	defer cancel()
	return t.set.deps.Master.RequireCurrent(ctx, "internal networks")
}
