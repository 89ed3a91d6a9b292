package liveness

import (
	"context"
	"errors"
	"time"
)

// First asks the servers at addrs in order, and returns the first answer that is not an error. It
// asks the next server as soon as one fails or has had its HeadStart, and keeps waiting for the earlier
// ones. So a dead server costs little, and a slow one is still heard. If all fail, First returns
// their errors.
//
// ask must be safe to run on several servers, and must return when its context ends. That context
// ends when First returns.
func First[T any](ctx context.Context, addrs []string, ask func(ctx context.Context, addr string) (T, error)) (T, error) {
	var none T
	if len(addrs) == 0 {
		return none, errors.New("no server to ask")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		value T
		err   error
	}
	answers := make(chan answer, len(addrs))
	var failures []error
	for asked := 0; len(failures) < len(addrs); {
		var next <-chan time.Time
		if asked < len(addrs) {
			addr := addrs[asked]
			asked++
			next = time.After(HeadStart)
			go func() {
				value, err := ask(ctx, addr)
				answers <- answer{value, err}
			}()
		}
		select {
		case <-next:
		case a := <-answers:
			if a.err == nil {
				return a.value, nil
			}
			failures = append(failures, a.err)
		}
	}
	return none, errors.Join(failures...)
}
