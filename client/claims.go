package client

import (
	"context"
	"fmt"
	"slices"

	"mezzo/api/discovery"
	"mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/client/internal/revision"
)

// Cluster returns what the leader knows about its cluster, and the leader's address.
func (c *Client) Cluster(ctx context.Context) (cluster discovery.Cluster, leader string, err error) {
	err = c.WithLeader(ctx, true /* repeatable */, func(ctx context.Context, addr string) error {
		leader = addr
		return c.daemon(addr).Do(ctx, Request{Path: discovery.Path, MaxBytes: discovery.MaxBytes}, &cluster)
	})
	return cluster, leader, err
}

// requireClaims returns errs.Unsupported if the leader is below discovery.DataClaims. It only improves the message: such a master
// refuses the fields and the verbs that it does not know, so it does no harm if one takes over before the next request.
func (s *Services) requireClaims(ctx context.Context, consequence string) error {
	return s.c.WithLeader(ctx, true /* repeatable */, func(ctx context.Context, addr string) error {
		return revision.Require(ctx, s.c.http, addr, discovery.DataClaims, consequence)
	})
}

// checkChoice fails if a request has answers to questions that the leader can't ask.
func (s *Services) checkChoice(ctx context.Context, choice services.DataChoice) error {
	if choice == (services.DataChoice{}) {
		return nil
	}
	return s.requireClaims(ctx, fmt.Sprintf("knows neither %s, %s nor %s; upgrade the masters first",
		services.KeepDataFlag, services.LeaveDataFlag, services.ShareDataFlag))
}

// forLeader returns a copy of sub that the leader understands.
func (s *Services) forLeader(ctx context.Context, sub services.Submission) (*services.Submission, error) {
	isInstance := sub.Origin != nil && sub.Origin.Instance
	hasSources := slices.ContainsFunc(sub.Project.Services, func(s spec.Service) bool { return s.Sources != "" })
	hasNews := isInstance || hasSources || len(sub.ExternalNetworks) > 0 || sub.Source != (services.Source{})
	if err := s.checkChoice(ctx, sub.Data); err != nil || !hasNews {
		return &sub, err
	}
	cluster, _, err := s.c.Cluster(ctx)
	if isInstance && cluster.APIRevision < discovery.DataClaims {
		origin := *sub.Origin
		origin.Instance = false
		sub.Origin = &origin
	}
	if cluster.APIRevision < discovery.ProjectInputs {
		sub.ExternalNetworks = nil
		sub.Project.Services = slices.Clone(sub.Project.Services)
		for i := range sub.Project.Services {
			sub.Project.Services[i].Sources = ""
		}
	}
	if cluster.APIRevision < discovery.Releases {
		sub.Source = services.Source{}
	}
	return &sub, err
}

// requireReleases returns errs.Unsupported if the leader is below discovery.Releases.
func (s *Services) requireReleases(ctx context.Context) error {
	return s.c.WithLeader(ctx, true /* repeatable */, func(ctx context.Context, addr string) error {
		return revision.Require(ctx, s.c.http, addr, discovery.Releases,
			"keeps no releases of projects; roll back each service with `mezzo rollback SERVICE`, or upgrade the masters")
	})
}
