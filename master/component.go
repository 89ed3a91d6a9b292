package master

import (
	"context"
	"fmt"

	v1 "mezzo/api/mesos/v1"
)

// Component is a part of the program that runs only while this master leads.
type Component struct {
	Name string // identifies the component in errors
	// Run is called on its own goroutine at the start of each term, and may call the master's API. It
	// must not change leader. It must return promptly when ctx ends with the term, because the master
	// waits for it before it resigns. Another master may lead by then, so shared state needs
	// conditional writes.
	//
	// An error of class errs.Unavailable ends the term, and any other error stops the master. Errors
	// after ctx has ended are ignored. If Run returns nil, the term goes on. A master without a
	// Contender has only one term, and stops with it.
	Run func(ctx context.Context, leader *v1.MasterInfo) error
}

func (c Component) run(ctx context.Context, leader *v1.MasterInfo) error {
	if err := c.Run(ctx, leader); err != nil && ctx.Err() == nil {
		return fmt.Errorf("run %s: %w", c.Name, err)
	}
	return nil
}

// Judged is loop.Loop.Judged for the current term.
func (m *Master) Judged() <-chan struct{} { return m.loop().Judged() }
