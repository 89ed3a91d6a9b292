package snapshot

import (
	"context"
	"runtime"
	"sync"
)

// pipeline works on the chunks of many files in parallel, and finishes the files in their order.
type pipeline struct {
	ctx    context.Context // ends with the first error
	cancel context.CancelCauseFunc
	tasks  chan func(*scratch)
	jobs   chan *job
	ended  sync.WaitGroup
}

// job is the work for one file.
type job struct {
	tasks  sync.WaitGroup
	finish func() error // runs after the tasks, also if one has failed
}

// scratch is a worker's buffer.
type scratch struct{ buf []byte }

func (s *scratch) of(length int) []byte {
	if cap(s.buf) < length {
		s.buf = make([]byte, max(length, 64<<10))
	}
	return s.buf[:length]
}

// taskBytes is about how much of a file one task handles.
const taskBytes = 4 << 20

// runPipeline calls feed, and waits for all that it has begun. It returns the first error.
func runPipeline(ctx context.Context, feed func(*pipeline) error) error {
	// Workers also wait for disks and networks, and each may hold a pack in memory.
	workers := min(max(runtime.GOMAXPROCS(0), 4), 8)
	p := &pipeline{tasks: make(chan func(*scratch), workers), jobs: make(chan *job, 128)}
	p.ctx, p.cancel = context.WithCancelCause(ctx)
	defer p.cancel(nil)
	for range workers {
		p.ended.Go(func() {
			var s scratch
			for task := range p.tasks {
				task(&s)
			}
		})
	}
	p.ended.Go(func() {
		for j := range p.jobs {
			j.tasks.Wait()
			p.check(j.finish())
		}
	})
	p.check(feed(p))
	close(p.tasks)
	close(p.jobs)
	p.ended.Wait()
	return context.Cause(p.ctx)
}

func (p *pipeline) check(err error) {
	if err != nil {
		p.cancel(err)
	}
}

// err returns the first error so far.
func (p *pipeline) err() error {
	if p.ctx.Err() == nil {
		return nil
	}
	return context.Cause(p.ctx)
}

// run adds a task to a job. The task is skipped after an error.
func (p *pipeline) run(j *job, task func(*scratch) error) {
	j.tasks.Add(1)
	p.tasks <- func(s *scratch) {
		defer j.tasks.Done()
		if p.ctx.Err() == nil {
			p.check(task(s))
		}
	}
}

// end calls finish after the tasks of j, and after the earlier jobs have finished.
func (p *pipeline) end(j *job, finish func() error) error {
	j.finish = finish
	p.jobs <- j
	return p.err()
}
