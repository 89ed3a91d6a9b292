package supervise

import (
	"context"
	"sync"
	"time"
)

// Go calls f on a new goroutine. If f panics, the component of ctx restarts. Whoever waits for f must therefore also watch ctx, or
// be released by a deferred call. If ctx is that of a request, the panic is only recorded.
func Go(ctx context.Context, f func()) { go contain(ctx, f) }

// AfterFunc is like Go after a delay.
func AfterFunc(ctx context.Context, delay time.Duration, f func()) *time.Timer {
	return time.AfterFunc(delay, func() { contain(ctx, f) })
}

// AfterDone is like Go once ctx has ended. stop is as for context.AfterFunc.
func AfterDone(ctx context.Context, f func()) (stop func() bool) {
	return context.AfterFunc(ctx, func() { contain(ctx, f) })
}

// contain calls f. If f panics, contain ends the run that ctx belongs to, and returns an error.
func contain(ctx context.Context, f func()) error {
	err := Catch(ctx, func() error {
		f()
		return nil
	})
	if sc := scopeOf(ctx); err != nil && sc != nil && sc.end != nil {
		sc.end(errRestart)
	}
	return err
}

// Catch calls f, and returns its error. If f panics, Catch records that and returns it as an error. It restarts nothing.
func Catch(ctx context.Context, f func() error) (err error) {
	defer Recover(ctx, &err)
	return f()
}

// Recover is Catch for the rest of a function. Call it with defer. The attributes are for the log.
func Recover(ctx context.Context, err *error, attributes ...any) {
	if p := recover(); p != nil {
		*err = report(ctx, p, attributes...)
	}
}

// Locked calls f while it holds a lock, and releases the lock even if f panics.
func Locked(l sync.Locker, f func()) {
	l.Lock()
	defer l.Unlock()
	f()
}

// Group is a set of goroutines that one can wait for. The zero value is empty, and has no limit.
type Group struct {
	running sync.WaitGroup
	slots   chan struct{} // has a value for each goroutine; nil without a limit

	mu  sync.Mutex
	err error // of a goroutine that has panicked
}

// Limited returns a Group whose method Go waits while n goroutines run.
func Limited(n int) *Group { return &Group{slots: make(chan struct{}, n)} }

// Go is like the function Go, and adds the goroutine to g.
func (g *Group) Go(ctx context.Context, f func()) {
	if g.slots != nil {
		g.slots <- struct{}{}
	}
	g.running.Go(func() {
		if err := contain(ctx, f); err != nil {
			Locked(&g.mu, func() { g.err = err })
		}
		if g.slots != nil {
			<-g.slots
		}
	})
}

// Wait returns when all goroutines have ended.
func (g *Group) Wait() { g.running.Wait() }

// Err returns an error if a goroutine has panicked, so that the results of the group are incomplete.
func (g *Group) Err() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.err
}
