package sharemount

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/internal/pause"
)

var errNoAnswer = errors.New("its server does not answer")

// Opener opens shares. The zero value is ready, and it is safe for concurrent use.
type Opener struct {
	Timeout time.Duration // of a Short step; 0 means 30 s

	mu      sync.Mutex
	hanging map[use]int // the number of abandoned attempts; no value is 0
}

// use is a share of one principal. A principal's options can make a mount hang, so its attempts must not count against others.
type use struct{ principal, share string }

func (o *Opener) timeout() time.Duration { return cmp.Or(o.Timeout, 30*time.Second) }

// Launch has the steps of one launch that touch its shares. Only one goroutine may use it.
type Launch struct {
	opener    *Opener
	principal string
	names     []string
	abandoned chan struct{} // nil unless a step was abandoned; closed when that step has ended
}

// Begin returns the Launch of a container with these shares. Without any, its steps are plain calls.
func (o *Opener) Begin(principal string, names []string) *Launch {
	return &Launch{opener: o, principal: principal, names: names}
}

// Length is how long a step may take, as a multiple of Opener.Timeout.
type Length int

// The lengths of steps.
const (
	Short Length = 1 // a few system calls
	Long  Length = 4 // also the work of the runtime
)

// IsPlain reports whether the steps of l are plain calls.
func (l *Launch) IsPlain() bool { return len(l.names) == 0 }

// Do returns the result of a step, unless ctx ends or the time runs out first. It then abandons the step, and calls undo with
// the step's value when that arrives. After an error, the launch must not go on.
func Do[T any](ctx context.Context, l *Launch, length Length, step func(context.Context) (T, error), undo func(T)) (T, error) {
	if l.IsPlain() {
		return step(ctx)
	}
	silent := fmt.Errorf("mount %s: %w", strings.Join(l.names, " or "), errNoAnswer)
	ctx, cancel := context.WithTimeoutCause(ctx, time.Duration(length)*l.opener.timeout(), silent)
	defer cancel()
	var value, none T
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		value, err = step(ctx)
	}()
	select {
	case <-done:
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return value, err
	case <-ctx.Done():
	}
	ended := make(chan struct{})
	l.abandoned = ended
	l.addHanging(1)
	go func() {
		defer close(ended)
		<-done
		undo(value)
		l.addHanging(-1)
	}()
	return none, context.Cause(ctx)
}

// Finally calls free, which frees what the steps use. If a step was abandoned, that happens later, when the step has ended.
func (l *Launch) Finally(free func()) {
	if l.abandoned == nil {
		free()
		return
	}
	go func() {
		<-l.abandoned
		free()
	}()
}

func (l *Launch) addHanging(n int) {
	o := l.opener
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.hanging == nil {
		o.hanging = map[use]int{}
	}
	for _, name := range l.names {
		u := use{l.principal, name}
		o.hanging[u] += n
		if o.hanging[u] == 0 {
			delete(o.hanging, u)
		}
	}
}

// AwaitEarlier fails if an abandoned attempt of this principal still hangs on one of l's shares. It first waits briefly,
// because killing a task also abandons a healthy attempt, which ends soon.
func (l *Launch) AwaitEarlier(ctx context.Context) error {
	o := l.opener
	for range 10 {
		o.mu.Lock()
		hangs := slices.ContainsFunc(l.names, func(name string) bool { return o.hanging[use{l.principal, name}] > 0 })
		o.mu.Unlock()
		if !hangs {
			return nil
		}
		if err := pause.For(ctx, o.timeout()/100); err != nil {
			return err
		}
	}
	return fmt.Errorf("mount %s: %w: an earlier attempt still waits", strings.Join(l.names, " or "), errNoAnswer)
}
