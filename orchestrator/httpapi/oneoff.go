package httpapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	"mezzo/api/mezzo/audit"
	api "mezzo/api/mezzo/services"
	"mezzo/client/inprocess"
	"mezzo/orchestrator/tenant"
)

func (h *handler) serveOneOffSubmission(w http.ResponseWriter, r *http.Request) (any, error) {
	var s api.OneOffSubmission
	done, err := h.readChange(w, r, &s)
	if err != nil {
		return nil, err
	}
	done = sync.OnceFunc(done)
	defer done()
	scope, action := api.Scope{Team: s.Team}, audit.Do("run", "job", s.ID).In(s.Team).With("name", s.Job.Name)
	h.intend(r, action)
	if err := h.authorize(r, &scope, access.ManageServices); err != nil {
		return nil, err
	}
	if err := h.checkTeam(scope.Team); err != nil {
		return nil, err
	}
	job, known, err := h.Tenants.SubmitJob(r.Context(), guard.Caller(r.Context()), scope.Team, &s)
	if err == nil && !known && !s.DryRun {
		// The account's next submission need not wait for this one's entry.
		done()
		intake.EndTurn(r.Context())
		h.deps.Guard.AuditJob(r, action.In(scope.Team))
	}
	return job, err
}

// teamOfJobs returns the one team that a request about jobs concerns, if its caller may do something with that team's services.
//
// Errors: those of authorize.
func (h *handler) teamOfJobs(r *http.Request, team string, a access.Action) (string, error) {
	scope := api.Scope{Team: team}
	if err := h.authorize(r, &scope, a); err != nil {
		return "", err
	}
	if scope.Team == api.AllTeams {
		return "", fmt.Errorf("name the team of the job: %w", errs.Invalid)
	}
	return scope.Team, nil
}

// viewJobs returns the result of read for the team that a GET names.
func viewJobs[T any](h *handler, r *http.Request, read func(tenant.View) (T, error)) (answer T, err error) {
	team, err := h.teamOfJobs(r, r.URL.Query().Get("team"), access.ViewServices)
	if err != nil {
		return answer, err
	}
	err = h.Tenants.Read(r.Context(), team, func(one tenant.View) (err error) {
		answer, err = read(one)
		return err
	})
	return answer, err
}

func (h *handler) serveOneOff(_ http.ResponseWriter, r *http.Request) (any, error) {
	q := r.URL.Query()
	var since *time.Time
	if q.Has("submitted_since") {
		at, err := time.Parse(time.RFC3339, q.Get("submitted_since"))
		if err != nil {
			return nil, fmt.Errorf("?submitted_since= wants a time such as 2026-01-31T12:00:00Z: %w", errs.Invalid)
		}
		since = &at
	}
	return viewJobs(h, r, func(one tenant.View) (api.OneOff, error) {
		return one.Job(guard.Caller(r.Context()), q.Get("id"), q.Get("or_name") == "true", since)
	})
}

func (h *handler) serveQueue(_ http.ResponseWriter, r *http.Request) (any, error) {
	q := r.URL.Query()
	each, err := strconv.Atoi(cmp.Or(q.Get("each"), "0"))
	if err != nil || each < 0 {
		return nil, fmt.Errorf("?each= wants a number from 1 to %d: %w", api.MaxQueueShown, errs.Invalid)
	}
	queue, err := viewJobs(h, r, func(one tenant.View) (api.Queue, error) { return one.Queue(guard.Caller(r.Context()), q.Get("array")) })
	if each > 0 {
		queue.KeepFirst(each)
	}
	return queue, err
}

func (h *handler) serveArrayEnds(_ http.ResponseWriter, r *http.Request) (any, error) {
	q := r.URL.Query()
	from, err := strconv.Atoi(cmp.Or(q.Get("from"), "0"))
	if err != nil || from < 0 || from > api.MaxIndex {
		return nil, fmt.Errorf("?from= wants an index from 0 to %d: %w", api.MaxIndex, errs.Invalid)
	}
	return viewJobs(h, r, func(one tenant.View) (api.ArrayEnds, error) { return one.ArrayEnds(q.Get("id"), from) })
}

func (h *handler) serveNextSteps(_ http.ResponseWriter, r *http.Request) (any, error) {
	return viewJobs(h, r, func(one tenant.View) (api.NextSteps, error) {
		return one.NextSteps(guard.Caller(r.Context()), r.URL.Query().Get("id"))
	})
}

func (h *handler) serveJobHistory(_ http.ResponseWriter, r *http.Request) (any, error) {
	q := r.URL.Query()
	filter := api.HistoryFilter{Name: q.Get("name"), User: q.Get("user"), Failed: q.Get("failed") == "true"}
	var err error
	if since := q.Get("since"); since != "" {
		if filter.Since, err = time.Parse(time.RFC3339, since); err != nil {
			return nil, fmt.Errorf("?since= wants a time such as 2026-01-31T12:00:00Z: %w", errs.Invalid)
		}
	}
	if limit := q.Get("limit"); limit != "" {
		if filter.Limit, err = strconv.Atoi(limit); err != nil || filter.Limit < 0 {
			return nil, fmt.Errorf("?limit= wants a number from 1 to %d: %w", api.MaxQueueShown, errs.Invalid)
		}
	}
	return viewJobs(h, r, func(one tenant.View) (api.JobHistory, error) {
		return one.JobHistory(guard.Caller(r.Context()), filter), nil
	})
}

func (h *handler) serveOneOffKill(w http.ResponseWriter, r *http.Request) (any, error) {
	var k api.OneOffKill
	done, err := h.readChange(w, r, &k)
	if err != nil {
		return nil, err
	}
	defer done()
	if k.Grace != nil && *k.Grace < 0 {
		return nil, fmt.Errorf("the grace period can't be negative: %w", errs.Invalid)
	}
	k.ID, _ = api.JobOf(k.ID)
	h.intend(r, audit.Do("kill", "job", k.ID).In(k.Team))
	if k.Team, err = h.teamOfJobs(r, k.Team, access.ManageServices); err != nil {
		return nil, err
	}
	job, err := h.Tenants.KillJob(r.Context(), guard.Caller(r.Context()), k)
	// A component, such as that of the pods, waits for the end of a suspension.
	if tenant.IsSuspended(err) && !inprocess.Made(r) {
		job, err = h.Tenants.DiscardJobs(r.Context(), guard.Caller(r.Context()), k)
	}
	if err == nil {
		h.deps.Guard.AuditJob(r, audit.Do("kill", "job", job.ID).In(job.Team))
	}
	return job, err
}

func (h *handler) serveOneOffChange(w http.ResponseWriter, r *http.Request) (any, error) {
	var req api.OneOffChange
	done, err := h.readChange(w, r, &req)
	if err != nil {
		return nil, err
	}
	defer done()
	team, err := h.teamOfJobs(r, req.Team, access.ManageServices)
	if err != nil {
		return nil, err
	}
	job, err := h.Tenants.ChangeJob(r.Context(), guard.Caller(r.Context()), team, &req)
	if err == nil {
		h.deps.Guard.AuditJob(r, ofJobChange(req).In(team))
	}
	return job, err
}

func (h *handler) serveQueueDefaults(w http.ResponseWriter, r *http.Request) (any, error) {
	var d api.QueueDefaults
	done, err := h.readChange(w, r, &d)
	if err != nil {
		return nil, err
	}
	defer done()
	if d.Team, err = h.teamOfJobs(r, d.Team, access.ViewServices); err != nil {
		return nil, err
	}
	need := access.Need{Action: access.UpdateQuotas, Object: access.Object{Value: d.Team}}
	if decision := h.deps.Guard.Policy().Decide(guard.Caller(r.Context()), need); !decision.Allowed {
		return nil, fmt.Errorf("%s: %w", decision.Refusal(), errs.Forbidden)
	}
	if err := h.checkTeam(d.Team); err != nil {
		return nil, err
	}
	if err = h.Tenants.SetQueueDefaults(r.Context(), d); err == nil {
		h.deps.Guard.Audit(r, audit.Do("set", "queue-defaults", d.Team).In(d.Team).With("preemptible", &d.Preemptible))
	}
	return d, err
}

func (h *handler) serveOneOffRetry(w http.ResponseWriter, r *http.Request) (any, error) {
	var request api.OneOffRetry
	done, err := h.readChange(w, r, &request)
	if err != nil {
		return nil, err
	}
	defer done()
	request.ID, _ = api.JobOf(request.ID)
	if request.Team, err = h.teamOfJobs(r, request.Team, access.ManageServices); err != nil {
		return nil, err
	}
	answer, err := h.Tenants.RetryJobs(r.Context(), guard.Caller(r.Context()), request)
	if err == nil {
		h.deps.Guard.AuditJob(r, audit.Do("retry", "job", request.ID).In(request.Team).With("jobs", len(answer.Jobs)))
	}
	return answer, err
}

// serveOneOffWatch streams the states of a job until it has ended, or those of all jobs with a prefix. If the stream ends
// before that, the client opens another one.
func (h *handler) serveOneOffWatch(w http.ResponseWriter, r *http.Request) (any, error) {
	q, c := r.URL.Query(), guard.Caller(r.Context())
	done, err := h.deps.Budget.OpenStream(guard.Account(r.Context()))
	if err != nil {
		return nil, err
	}
	defer done()
	id, attached, action := q.Get("id"), q.Get("attach") == "true", access.ViewServices
	if attached && id != api.AnyOneOff { // it keeps the job alive
		action = access.ManageServices
	}
	team, err := h.teamOfJobs(r, q.Get("team"), action)
	if err != nil {
		return nil, err
	}
	updates, stop, err := h.Tenants.WatchJobs(r.Context(), team, id, q.Get("prefix"), attached)
	if err != nil {
		return nil, err
	}
	defer stop()
	intake.EndTurn(r.Context())
	control, lines := http.NewResponseController(w), json.NewEncoder(w)
	_ = control.SetReadDeadline(time.Time{}) // the stream outlasts it
	w.Header().Set("Content-Type", "application/x-ndjson")
	heartbeat := time.NewTicker(api.HeartbeatInterval)
	defer heartbeat.Stop()
	for {
		var line api.OneOffUpdate
		select {
		case job, open := <-updates:
			if !open {
				return nil, nil
			}
			if job.ID != "" {
				line.Job = job
			}
		case <-heartbeat.C:
			if !h.Tenants.Visible(c, team) {
				return nil, nil
			}
		case <-r.Context().Done():
			return nil, nil
		}
		isLast := id != api.AnyOneOff && line.Job != nil && !line.Job.Ended.IsZero()
		if lines.Encode(line) != nil || control.Flush() != nil || isLast {
			return nil, nil
		}
	}
}
