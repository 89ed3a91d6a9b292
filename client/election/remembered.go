package election

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"mezzo/internal/atomicfile"
)

// remembered is the Detector for a list of addresses together with the masters that have replaced them.
type remembered struct {
	static        // the addresses in --master
	path   string // the file that holds a rememberedFile

	mu      sync.Mutex
	learned []string // the last list that a master sent, sorted
	saved   bool     // the file has learned
}

// rememberedFile is how a remembered is saved.
type rememberedFile struct {
	Listed  []string `json:"listed"` // if --master changes, it may name another cluster, and Learned is void
	Learned []string `json:"learned"`
}

// Remember returns a Detector that also knows the masters that are passed to Learn, and keeps them in the file at
// path for the next process. A missing or damaged file counts as empty. If d asks ZooKeeper, Remember returns d.
func Remember(d Detector, path string) Detector {
	s, ok := d.(static)
	if !ok {
		return d
	}
	r := &remembered{static: s, path: path}
	var file rememberedFile
	if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &file) == nil && slices.Equal(file.Listed, s.addrs) {
		r.learned, r.saved = file.Learned, true
	}
	return r
}

// Learn passes the addresses of all current masters to a Detector from Remember, and does nothing for any other.
// If they can't be saved, the next call tries again.
func Learn(d Detector, masters []string) error {
	r, ok := d.(*remembered)
	if !ok {
		return nil
	}
	masters = slices.Sorted(slices.Values(masters))
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.saved && slices.Equal(masters, r.learned) {
		return nil
	}
	if _, err := parseList(strings.Join(masters, ",")); err != nil {
		return fmt.Errorf("remember the masters: %w", err)
	}
	text, err := json.Marshal(rememberedFile{Listed: r.addrs, Learned: masters})
	if err == nil {
		err = atomicfile.Write(r.path, append(text, '\n'), 0o600)
	}
	r.learned, r.saved = masters, err == nil
	if err != nil {
		return fmt.Errorf("remember the masters: %w", err)
	}
	return nil
}

// all returns the known addresses, the most promising first: listed masters that still exist, then their
// successors, and then the rest of the list, which may be other names of the same masters.
func (r *remembered) all() static {
	r.mu.Lock()
	defer r.mu.Unlock()
	addrs := slices.DeleteFunc(slices.Clone(r.addrs), func(addr string) bool { return !slices.Contains(r.learned, addr) })
	for _, addr := range slices.Concat(r.learned, r.addrs) {
		if !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return static{addrs}
}

// Detect implements Detector.
func (r *remembered) Detect(ctx context.Context, previous string) (string, error) {
	return r.all().Detect(ctx, previous)
}
