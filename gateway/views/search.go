package views

import (
	"encoding/json"
	"errors"
	"net/url"
	"strconv"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	"mezzo/api/mezzo/services"
	api "mezzo/api/mezzo/views"
	"mezzo/gateway/views/catalog"
)

// search answers with the catalog's hits, and those of the teams' queues. Only a queue knows a job that never had a task, or that
// ended before this leader began.
func (c *call) search() (any, error) {
	jobs, jobsErr := c.searchJobs()
	o := c.readExternalState()
	found, err := read(c, func(all *catalog.Catalog) (api.Search, error) {
		return all.Search(c.visibility, &c.query, o, jobs.Jobs...), nil
	})
	switch {
	case errors.Is(jobsErr, errs.NotFound), errors.Is(jobsErr, errs.Forbidden): // There are no jobs that the caller may see.
	case jobsErr != nil:
		found.Incomplete = "Jobs are missing: " + errs.Text(jobsErr) + "."
	case len(jobs.UnknownTeams) > 0:
		found.Incomplete = "Jobs may be missing: " + jobs.Describe() + "."
	}
	return found, err
}

// searchJobs asks all teams that the caller may see.
func (c *call) searchJobs() (found services.FoundJobs, err error) {
	if len(c.query.Words) == 0 {
		return found, nil
	}
	leave, err := intake.ExtraTurn(c.ctx)
	if err != nil {
		return found, err
	}
	defer leave()
	query := url.Values{"team": {services.AllTeams}, "q": {strings.Join(c.query.Words, " ")}}
	if c.query.Limit > 0 {
		query.Set("limit", strconv.Itoa(c.query.Limit))
	}
	body, err := c.own().Get(c.ctx, c.caller, services.OneOffSearchPath+"?"+query.Encode())
	if err == nil {
		err = json.Unmarshal(body, &found)
	}
	return found, err
}
