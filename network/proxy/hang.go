package proxy

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"mezzo/internal/pause"
	"mezzo/network/visit"
)

// This file finds the backends that hang. A visitor's request that gets no response only makes the proxy look: the verdict comes from
// the proxy's own requests for "/". So slow URLs and long polls take no backend out. See docs/design/https.md#what-visitors-get.

const (
	// suspectAfter is how long a backend may send no response at all, while a request waits for one.
	suspectAfter = time.Second
	// A backend hangs if it has not answered the proxy's request after hangAfter, and after hangFactor times as long as another
	// backend has needed.
	hangAfter, hangFactor = 2 * time.Second, 4
	// visitTimeout ends such a request. The proxy repeats it for as long as the backend hangs.
	visitTimeout = 10 * time.Second
	// examineRest is the pause after an examination, which bounds the requests that long polls cause.
	examineRest = 3 * time.Second
)

// vigil is the state of one backend's examination.
type vigil struct {
	timer     *time.Timer // calls examine; it runs while isAwaited is true
	isAwaited atomic.Bool // the backend has got a request since its last response
	isBusy    atomic.Bool // examine runs
	hangs     atomic.Bool // the backend gets requests only if no other is left
}

// await notes that the backend gets a request.
func (v *vigil) await() {
	if !v.isAwaited.Swap(true) {
		v.timer.Reset(suspectAfter)
	}
}

// examine compares a backend with another one, if it has still sent no response.
func (s *site) examine(b *backend) {
	if !b.isAwaited.Load() {
		return
	}
	if b.isBusy.Swap(true) {
		b.timer.Reset(suspectAfter)
		return
	}
	defer b.isBusy.Store(false)
	b.isAwaited.Store(false)
	for isSilent := true; isSilent && s.witnessOf(b) != nil; {
		isSilent = s.compare(b)
	}
	b.hangs.Store(false)
	time.Sleep(examineRest)
}

// witnessOf returns another backend than b that is believed to answer. It returns nil if there is none, or if the site has lost b.
func (s *site) witnessOf(b *backend) (witness *backend) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isListed := false
	for i := range s.backends {
		switch other := s.backends[(s.turn+i)%len(s.backends)]; {
		case other == b:
			isListed = true
		case other.hangs.Load():
		case witness == nil || witness.isAwaited.Load() || witness.isAvoided():
			witness = other
		}
	}
	if !isListed {
		return nil
	}
	return witness
}

// compare requests "/" from b, and marks b as hanging while it takes much longer than another backend. It reports whether b has stayed
// silent until visitTimeout.
func (s *site) compare(b *backend) (isSilent bool) {
	ctx, cancel := context.WithTimeout(context.Background(), visitTimeout)
	began, judged := time.Now(), make(chan struct{})
	go func() {
		defer close(judged)
		if pause.For(ctx, hangAfter/2) != nil {
			return
		}
		asked, witness := time.Now(), s.witnessOf(b)
		if witness == nil || s.visit(ctx, witness) != nil {
			return
		}
		if pause.For(ctx, max(hangAfter, hangFactor*time.Since(asked))-time.Since(began)) == nil {
			b.hangs.Store(true)
		}
	}()
	err := s.visit(ctx, b)
	cancel()
	<-judged
	return errors.Is(err, context.DeadlineExceeded) || os.IsTimeout(err)
}

// visit returns nil if a backend answers a request for "/", with any status.
func (s *site) visit(ctx context.Context, b *backend) error {
	_, err := visit.Get(ctx, netip.MustParseAddrPort(b.address), s.name)
	return err
}
