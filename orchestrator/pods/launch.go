package pods

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mezzo/discovery"
	api "mezzo/api/mezzo/services"
	"mezzo/client"
	"mezzo/orchestrator/pods/history"
	"mezzo/orchestrator/pods/object"
	"mezzo/orchestrator/pods/translate"
)

func creatorOf(c access.Caller) history.Creator {
	return history.Creator{
		Principal: c.Principal, Level: string(c.Level), Generation: c.Generation, Session: c.Session, Local: c.Local, User: c.User,
	}
}

func callerOf(c history.Creator) access.Caller {
	return access.Caller{
		Principal: c.Principal, Level: access.Level(c.Level), Generation: c.Generation, Session: c.Session, Local: c.Local, User: c.User,
	}
}

// prepare returns the job of a pod, as translate.Job does, and notes its services and its token in pod.Launch. The caller holds
// n.mu or n.writing.
func (n *namespace) prepare(pod *history.Revision) (sub *api.OneOffSubmission, missing string, err error) {
	var foreign error // the refusal of a config map that the pod reads
	c := translate.Context{Claims: pod.Launch.Claims, ConfigMap: func(name string) *object.Object {
		if found := n.history.Get(object.Key{Kind: object.ConfigMap, Name: name}); found != nil {
			foreign = cmp.Or(foreign, checkAuthor(found, pod))
			return found.Object
		}
		return nil
	}}
	for _, service := range n.history.List(object.Service, object.Selector{}) {
		if service.Object.Selects(pod.Object) {
			c.Services = append(c.Services, service.Object.Metadata.Name)
		}
	}
	pod.Launch.Services = c.Services
	if translate.WantsToken(pod.Object) && !pod.Launch.ByDriver {
		c.Driver = &translate.Driver{Host: discovery.LeaderName, Port: n.term.port}
		c.Driver.Token, pod.Launch.TokenHash = newToken(pod.Object)
		if n.term.deps.Authority != nil {
			if c.Driver.Authority, err = n.term.deps.Authority(); err != nil {
				return nil, "", err
			}
		}
	}
	if sub, missing, err = translate.Job(pod.Object, c); sub != nil {
		sub.Terms.Driver = pod.Launch.DriverJob
	}
	return sub, missing, cmp.Or(err, foreign)
}

// review returns why the job of a new pod would be refused, or nil. It reviews the job without the config maps that are missing.
// driver is nil unless the creator has used a driver's token.
func (n *namespace) review(ctx context.Context, pod *history.Revision, driver *driverLogin) error {
	sub, _, err := func() (*api.OneOffSubmission, string, error) {
		n.mu.RLock()
		defer n.mu.RUnlock()
		defer n.spend(time.Now())
		return n.prepare(pod.Edit())
	}()
	if err != nil {
		return err
	}
	if err := driver.checkTask(&sub.Job.Task); err != nil {
		return err
	}
	sub.DryRun = true
	_, err = n.term.jobs(callerOf(pod.Launch.Creator)).SubmitOneOff(ctx, sub)
	if refused, ok := errors.AsType[*client.Error](err); ok && slices.Contains([]int{400, 404, 409, 501}, refused.Status) {
		var p object.Problems
		p.Require(false, "spec", "%.2000s", refused.Message)
		return p.Err(pod.Object.Key())
	}
	return err
}

// checkService refuses a new service that selects a pod whose DNS names are fixed already. The caller holds n.writing.
func (n *namespace) checkService(service *object.Object) error {
	var p object.Problems
	for _, pod := range n.history.List(object.Pod, object.Selector{}) {
		named := pod.Launch.Attempted.IsZero() || slices.Contains(pod.Launch.Services, service.Metadata.Name)
		p.Require(named || pod.Object.Status.Ended() || !service.Selects(pod.Object), "spec.selector",
			"it selects the pod %s, and a pod gets its names at its start; create the service first", pod.Object.Metadata.Name)
	}
	return p.Err(service.Key())
}

// launch submits the job of a pod that has none, unless the pod must wait for a config map.
func (r *runner) launch(pod *history.Revision) error {
	var sub *api.OneOffSubmission
	var status object.PodStatus // of a pod that gets no job now
	saved, err := r.change(pod.Object.Key(), func(old *history.Revision) (*history.Revision, error) {
		if old == nil || old.Object.Metadata.UID != pod.Object.Metadata.UID || old.Object.Metadata.DeletionGrace != nil {
			return nil, nil // the pod was deleted or replaced, and that change has marked it for the runner
		}
		next := old.Edit()
		job, missing, err := r.prepare(next)
		switch {
		case errors.As(err, new(*object.Status)):
			status = translate.Failure("CreateContainerConfigError", err.Error())
		case err != nil:
			return nil, err
		case missing != "":
			status = translate.Waiting(missing)
		default:
			sub, next.Launch.Attempted = job, time.Now()
			return next, nil
		}
		return nil, nil
	})
	switch {
	case err != nil:
		return err
	case status.Phase != "":
		return r.report(saved, nil, status)
	case sub == nil:
		return nil
	}
	r.mark(func() { r.names[sub.ID] = pod.Object.Metadata.Name })
	creator := callerOf(saved.Launch.Creator)
	sub.Terms.Managed = true // A pod that has ended must stay so.
	job, err := r.term.jobs(creator).SubmitOneOff(guard.PaidBy(r.ctx, creator, r.team), sub)
	switch code := client.StatusOf(err); {
	case err == nil:
		return r.report(saved, job, translate.Status(saved.Object, job))
	case code == http.StatusTooManyRequests:
		return errors.Join(err, r.report(saved, nil, translate.Waiting("capacity within the team's limits; `mezzo admin limits ls` shows them")))
	case code/100 == 4 || code == http.StatusNotImplemented:
		// No earlier attempt can still arrive. A submission in this term returns only with its result, an earlier leader can't
		// write to the log, and the cluster accepts a repeated submission of a job that it has.
		return r.report(saved, nil, translate.Failure("Refused", errs.Text(err)))
	}
	return err
}
