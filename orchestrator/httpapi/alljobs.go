package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"mezzo/access/guard"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/tenant"
)

// serveQueues lists the first jobs of each team that has any.
func (h *handler) serveQueues(_ http.ResponseWriter, r *http.Request) (any, error) {
	c := guard.Caller(r.Context())
	queues, missing, err := view(h, r, func(one tenant.View, _ api.Scope) []api.TeamQueue {
		queue, _ := one.Queue(c, "") // only an unknown array fails
		if len(queue.Jobs) == 0 {
			return nil
		}
		shown := min(len(queue.Jobs), api.MaxQueueBrief)
		return []api.TeamQueue{{Team: one.Team(), Jobs: queue.Jobs[:shown], Omitted: queue.Omitted + len(queue.Jobs) - shown}}
	})
	return api.Queues{Queues: queues, Unknown: missing}, err
}

// The bounds of a search, and the default number of jobs that it finds in each team.
const (
	maxSearchWords = 8
	maxSearchBytes = 4 << 10
	defaultFound   = 5
)

func (h *handler) serveJobSearch(_ http.ResponseWriter, r *http.Request) (any, error) {
	q := r.URL.Query()
	words := strings.Fields(strings.ToLower(q.Get("q")))
	if len(words) == 0 || len(words) > maxSearchWords || len(q.Get("q")) > maxSearchBytes {
		return nil, fmt.Errorf("?q= wants 1 to %d words, in at most %d bytes: %w", maxSearchWords, maxSearchBytes, errs.Invalid)
	}
	limit, err := strconv.Atoi(cmp.Or(q.Get("limit"), strconv.Itoa(defaultFound)))
	if err != nil || limit < 1 || limit > api.MaxQueueShown {
		return nil, fmt.Errorf("?limit= wants a number from 1 to %d: %w", api.MaxQueueShown, errs.Invalid)
	}
	jobs, missing, err := view(h, r, func(one tenant.View, _ api.Scope) []api.OneOff { return one.SearchJobs(words, limit) })
	return api.FoundJobs{Jobs: jobs, Unknown: missing}, err
}
