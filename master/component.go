package master

import (
	"context"
	"fmt"
	"slices"
	"strings"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/supervise"
	"mezzo/master/httpapi"
)

// Component is a part of the program that runs only while this master leads.
type Component struct {
	Name string // identifies the component in errors
	// Run is called on its own goroutine at the start of each term, and may call the master's API. It
	// must not change leader. It must return promptly when ctx ends with the term, because the master
	// waits for it before it resigns. Another master may lead by then, so shared state needs
	// conditional writes.
	//
	// An error of class errs.Unavailable ends the term. A master without a Contender has only one
	// term, and stops with it. After any other error or a panic, ctx ends and Run is called again
	// in the same term, as package supervise describes. Errors after ctx has ended are ignored. If
	// Run returns nil, the term goes on.
	Run func(ctx context.Context, leader *v1.MasterInfo) error
}

func (c Component) run(ctx context.Context, s *supervise.Supervisor, leader *v1.MasterInfo) error {
	if err := s.Run(ctx, c.Name, func(ctx context.Context) error { return c.Run(ctx, leader) }); err != nil {
		return fmt.Errorf("run %s: %w", c.Name, err)
	}
	return nil
}

// supervisedRoutes returns Deps.Routes with handlers whose panics count as failures.
func (m *Master) supervisedRoutes() []httpapi.Route {
	routes := slices.Clone(m.deps.Routes)
	for i, r := range routes {
		if r.Handler != nil {
			routes[i].Handler = m.deps.Supervisor.Handler(strings.TrimPrefix(r.Path, "/"), r.Handler)
		}
	}
	return routes
}

// Judged is loop.Loop.Judged for the current term.
func (m *Master) Judged() <-chan struct{} { return m.loop().Judged() }
