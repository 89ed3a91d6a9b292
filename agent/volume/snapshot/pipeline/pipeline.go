// Package pipeline works on the chunks of a snapshot in parallel, and reports the progress.
package pipeline

import (
	"context"
	"runtime"
	"sync"
)

// Pipeline works on the chunks of many files in parallel, and finishes the files in their order.
type Pipeline struct {
	Ctx    context.Context // ends with the first error
	cancel context.CancelCauseFunc
	tasks  chan func(*Scratch)
	jobs   chan *Job
	ended  sync.WaitGroup
}

// Job is the work for one file.
type Job struct {
	tasks  sync.WaitGroup
	finish func() error // runs after the tasks, also if one has failed
}

// Scratch is a worker's buffer.
type Scratch struct{ buf []byte }

// Of returns the buffer with this length.
func (s *Scratch) Of(length int) []byte {
	if cap(s.buf) < length {
		s.buf = make([]byte, max(length, 64<<10))
	}
	return s.buf[:length]
}

// TaskBytes is about how much of a file one task handles.
const TaskBytes = 4 << 20

// Run calls feed, and waits for all that it has begun. It returns the first error.
func Run(ctx context.Context, feed func(*Pipeline) error) error {
	// Workers also wait for disks and networks, and each may hold a pack in memory.
	workers := min(max(runtime.GOMAXPROCS(0), 4), 8)
	p := &Pipeline{tasks: make(chan func(*Scratch), workers), jobs: make(chan *Job, 128)}
	p.Ctx, p.cancel = context.WithCancelCause(ctx)
	defer p.cancel(nil)
	for range workers {
		p.ended.Go(func() {
			var s Scratch
			for task := range p.tasks {
				task(&s)
			}
		})
	}
	p.ended.Go(func() {
		for j := range p.jobs {
			j.tasks.Wait()
			p.Check(j.finish())
		}
	})
	p.Check(feed(p))
	close(p.tasks)
	close(p.jobs)
	p.ended.Wait()
	return context.Cause(p.Ctx)
}

// Check ends the pipeline if err is not nil.
func (p *Pipeline) Check(err error) {
	if err != nil {
		p.cancel(err)
	}
}

// Err returns the first error so far.
func (p *Pipeline) Err() error {
	if p.Ctx.Err() == nil {
		return nil
	}
	return context.Cause(p.Ctx)
}

// Run adds a task to a job. The task is skipped after an error.
func (p *Pipeline) Run(j *Job, task func(*Scratch) error) {
	j.tasks.Add(1)
	p.tasks <- func(s *Scratch) {
		defer j.tasks.Done()
		if p.Ctx.Err() == nil {
			p.Check(task(s))
		}
	}
}

// End calls finish after the tasks of j, and after the earlier jobs have finished.
func (p *Pipeline) End(j *Job, finish func() error) error {
	j.finish = finish
	p.jobs <- j
	return p.Err()
}
