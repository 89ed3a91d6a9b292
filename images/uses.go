package images

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

// uses remembers how this process has used images, and keeps a launch and the removal of its image apart.
// containerd knows only about pins, so an image needs this protection from Ensure until Pin.
type uses struct {
	grace time.Duration // how long an image waits for its Pin: Config.PruneGrace

	mu       sync.Mutex
	byName   map[string]*use
	unpinned map[string]time.Time // when a container last released an image, by digest

	unsaved atomic.Bool // an image was used since Store.saveUses last began
}

// use is the history of one image name.
type use struct {
	ensuring int           // calls of Ensure under way
	awaited  int           // calls of Ensure that succeeded and were not followed by a Pin
	last     time.Time     // the latest Ensure or Pin; zero if none succeeded
	removing chan struct{} // set during a removal, and closed after it
	removed  time.Time     // the latest removal; zero if there was none
	returned bool          // the image was needed again within returnWindow of that removal
}

// returnWindow is how long uses remembers an image that is not used.
const returnWindow = time.Hour

func newUses(grace time.Duration) *uses {
	return &uses{grace: grace, byName: make(map[string]*use), unpinned: make(map[string]time.Time)}
}

// of returns the entry for a name, which it adds if needed. The caller holds mu.
func (us *uses) of(name string) *use {
	if us.byName[name] == nil {
		us.byName[name] = &use{}
	}
	return us.byName[name]
}

// beginEnsure protects an image until endEnsure, and waits for a removal that is already under way.
func (us *uses) beginEnsure(ctx context.Context, name string) {
	us.mu.Lock()
	u := us.of(name)
	u.ensuring++
	removing := u.removing
	us.mu.Unlock()
	if removing != nil {
		select {
		case <-removing:
		case <-ctx.Done():
		}
	}
}

func (us *uses) endEnsure(name string, succeeded bool) {
	us.mu.Lock()
	defer us.mu.Unlock()
	u := us.of(name)
	u.ensuring--
	if succeeded {
		if time.Since(u.last) > us.grace {
			u.awaited = 0 // the earlier callers have given up
		}
		u.awaited++
		u.last = time.Now()
		us.unsaved.Store(true)
		u.returned = !u.removed.IsZero()
	} else if *u == (use{}) {
		delete(us.byName, name) // tasks can name any number of images that don't exist
	}
}

func (us *uses) notePin(name string) {
	us.mu.Lock()
	defer us.mu.Unlock()
	u := us.of(name)
	u.awaited = max(0, u.awaited-1)
	u.last = time.Now()
	us.unsaved.Store(true)
}

func (us *uses) noteUnpin(digest string) {
	us.mu.Lock()
	defer us.mu.Unlock()
	us.unpinned[digest] = time.Now()
	us.unsaved.Store(true)
}

// lookup returns the history of a name, and when the image with this digest was last unpinned.
func (us *uses) lookup(name, digest string) (u use, unpinned time.Time) {
	us.mu.Lock()
	defer us.mu.Unlock()
	if found := us.byName[name]; found != nil {
		u = *found
	}
	return u, us.unpinned[digest]
}

// beginRemoval makes Ensure wait for an image until the caller calls done. It returns nil if a launch
// needs the image, or may have pinned it since the caller listed the pins.
func (us *uses) beginRemoval(name string, listed time.Time) (done func()) {
	us.mu.Lock()
	defer us.mu.Unlock()
	u := us.of(name)
	if u.ensuring > 0 || u.awaited > 0 && time.Since(u.last) <= us.grace || !u.last.Before(listed) {
		return nil
	}
	u.removing = make(chan struct{})
	return func() {
		us.mu.Lock()
		defer us.mu.Unlock()
		close(u.removing)
		u.removing = nil
		u.removed = time.Now()
	}
}

// expire forgets what happened more than returnWindow ago.
func (us *uses) expire() {
	us.mu.Lock()
	defer us.mu.Unlock()
	old := func(t time.Time) bool { return time.Since(t) > max(returnWindow, us.grace) }
	maps.DeleteFunc(us.unpinned, func(_ string, t time.Time) bool { return old(t) })
	maps.DeleteFunc(us.byName, func(_ string, u *use) bool {
		return u.ensuring == 0 && u.removing == nil && old(u.last) && old(u.removed)
	})
}
