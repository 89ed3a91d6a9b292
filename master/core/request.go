package core

import (
	"errors"
	"fmt"
	"slices"

	"mezzo/allocator"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/master/framework"
)

// request performs REQUEST, with which a framework announces the resources that it needs. The lists
// replace its earlier requests, gangs, vacancies and kept ports. The allocator prefers the framework for offers that satisfy a
// request.
//
// Errors: errs.Invalid for requests that no agent could ever satisfy; errs.Exhausted if the account has no memory for them.
// Mesos differs: it ignores requests.
func (c *Core) request(f *framework.Member, p prepared) error {
	c.routes.KeepPorts(c.now, f.Info, p.keptPorts)
	c.alloc.SetBorrowsOnly(f.ID, p.borrowsOnly)
	var bytes int64
	for _, r := range slices.Concat(p.requests, p.vacancies) {
		bytes += int64(r.Footprint())
	}
	if err := c.frameworks.CheckRequests(f, bytes); err != nil {
		c.counts[RequestsRefused]++
		return err
	}
	err := p.requestsErr
	if err == nil {
		err = c.gangs.Validate(f.ID, p.gangs)
	}
	if err == nil {
		err = c.alloc.SetRequests(f.ID, p.requests)
	}
	if err != nil {
		c.counts[RequestsRefused]++
		// Replace the allocator's error class with errs.Invalid, because retrying would not help.
		switch {
		case errors.Is(err, errs.Exhausted): // No agent is large enough. errs.Text omits the old error class.
			return fmt.Errorf("%s: %w", errs.Text(err), errs.Invalid)
		case errors.Is(err, errs.NotFound): // The agent is unknown. Keep "not found" in the text.
			return fmt.Errorf("%s: %w", err.Error(), errs.Invalid)
		default:
			return err
		}
	}
	c.frameworks.ChargeRequests(f, bytes)
	c.gangs.Set(c.now, f.ID, p.gangs)
	c.listVacancies(f, p.vacancies)
	c.cycle.RequestAll(c.now) // schedules an allocation cycle over all agents
	return nil
}

// parseRequests validates and converts requests. Each must be a non-empty list of scalar resources.
func parseRequests(list []*v1.Request) ([]allocator.Request, error) {
	var out []allocator.Request
	for i, p := range list {
		r, err := resources.FromProto(p.GetResources())
		if err != nil {
			return nil, fmt.Errorf("request %d: %w", i, err)
		}
		for item := range r.All() {
			if item.Kind() != resources.KindScalar {
				return nil, invalid("request %d: %q is not a scalar: only amounts can be requested", i, item.Name())
			}
		}
		if r.IsEmpty() {
			return nil, invalid("request %d: missing resources", i)
		}
		out = append(out, allocator.Request{Agent: ids.AgentID(p.GetAgentId().GetValue()), Amount: r.Quantities()})
	}
	return out, nil
}
