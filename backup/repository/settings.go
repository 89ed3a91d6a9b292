package repository

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
	"mezzo/replog/state"
)

// settings is all that this package saves. It is one variable of the log.
type settings struct {
	Keys    []key         `json:"keys,omitempty"`    // the current one first; a key is never removed
	Buckets []api.Setting `json:"buckets,omitempty"` // each URL once
	Current string        `json:"current,omitempty"` // the URL of one of Buckets, or empty

	// Schedule is zero until an admin chooses one. A schedule that is switched off has only Keep. Use the method schedule.
	Schedule  api.Schedule `json:"schedule,omitzero"`
	Due       bool         `json:"due,omitempty"`      // an admin has set the schedule, and no backup has begun since
	Scheduled time.Time    `json:"scheduled,omitzero"` // when the schedule was switched on
	Backups   []backup     `json:"backups,omitempty"`  // the oldest first
	Error     string       `json:"error,omitempty"`    // of the last backup
	Failed    time.Time    `json:"failed,omitzero"`
}

// key is a key of the cluster.
type key struct {
	Text string    `json:"text"`
	Kept time.Time `json:"kept,omitzero"` // see api.KeyStatus
	// MovesOnly says that nothing but moves has used the key. They leave nothing that needs it, so nobody has to keep it after an import.
	MovesOnly bool `json:"moves_only,omitempty"`
}

// backup is a file with a backup of the masters. It is recorded before it is written, so that none is forgotten.
type backup struct {
	Name  string        `json:"name"`
	Store volumes.Store `json:"store"`
	Taken time.Time     `json:"taken"`
	Key   string        `json:"key"`             // its fingerprint
	Bytes int64         `json:"bytes,omitempty"` // 0 until it was read back
	// Failed says that the backup has failed, and that its file may still have to be deleted.
	Failed bool `json:"failed,omitempty"`
	// Exposed says that the file is on the machine of the only master.
	Exposed bool `json:"exposed,omitempty"`
	// Early says that the backup was taken before the schedule's time. The next backup replaces it.
	Early bool `json:"early,omitempty"`
	// Digest is the result of Server.digest just before the backup was taken.
	Digest string `json:"digest,omitempty"`
}

// ensureKey creates the cluster's key, unless there is one. It clears the key's MovesOnly unless forMove is set.
func (s *settings) ensureKey(forMove bool) {
	if len(s.Keys) == 0 {
		random := make([]byte, api.KeyBytes)
		_, _ = rand.Read(random) // never fails (package crypto/rand)
		s.Keys = []key{{Text: hex.EncodeToString(random), MovesOnly: true}}
	}
	s.Keys[0].MovesOnly = s.Keys[0].MovesOnly && forMove
}

// bucket returns the index of a URL in Buckets, or -1.
func (s *settings) bucket(url string) int {
	return slices.IndexFunc(s.Buckets, func(b api.Setting) bool { return b.URL == url })
}

// record is the value of the variable. Masters without certificates have no key to seal it with.
type record struct {
	Sealed []byte          `json:"sealed,omitempty"`
	Plain  json.RawMessage `json:"plain,omitempty"`
}

// sealName must not change, or stored settings could not be opened.
const sealName = "the settings of the repository"

// decode returns the settings in a variable, and whether they were sealed.
//
// Errors: errs.Corrupt.
func (s *Server) decode(v state.Variable) (_ *settings, sealed bool, err error) {
	if v.Version() == 0 {
		return &settings{}, false, nil
	}
	var r record
	err = json.Unmarshal(v.Value(), &r)
	if err == nil && r.Sealed != nil && s.deps.SealKey != nil {
		r.Plain, err = s.deps.SealKey.Open(sealName, r.Sealed)
	}
	var all settings
	if err != nil || json.Unmarshal(r.Plain, &all) != nil {
		return nil, false, fmt.Errorf("this master can't open the keys for snapshots: it needs the certificates and the key "+
			"with which the cluster was set up: %w", errs.Corrupt)
	}
	return &all, r.Sealed != nil, nil
}

func (s *Server) encode(all *settings) (_ []byte, err error) {
	var r record
	if r.Plain, err = json.Marshal(all); err != nil {
		return nil, err
	}
	if s.deps.SealKey != nil {
		if r.Sealed, err = s.deps.SealKey.Seal(sealName, r.Plain); err != nil {
			return nil, err
		}
		r.Plain = nil
	}
	return json.Marshal(r)
}

// decoded has the settings of one version of the variable.
type decoded struct {
	version uint64
	*settings
}

// read returns the settings as this master's replica has them. The caller must not change them.
//
// Errors: errs.Corrupt.
func (s *Server) read() (*settings, error) {
	v := s.deps.Ensemble.State().Get(s.deps.Variable)
	if d := s.cache.Load(); d != nil && d.version == v.Version() {
		return d.settings, nil
	}
	all, _, err := s.decode(v)
	if err == nil {
		s.cache.Store(&decoded{v.Version(), all})
	}
	return all, err
}

var errNotLeading = fmt.Errorf("this master does not lead; try again in a second: %w", errs.Unavailable)

// update applies change to the settings, saves the result, and returns it. It saves nothing if change fails.
//
// Errors: errs.Unavailable; errs.Corrupt; those of change.
func (s *Server) update(ctx context.Context, change func(*settings) error) (*settings, error) {
	for {
		term := s.deps.Ensemble.Term()
		if term == nil {
			return nil, errNotLeading
		}
		v, err := term.Fetch(ctx, s.deps.Variable)
		if err != nil {
			return nil, errNotLeading
		}
		all, _, err := s.decode(v)
		if err == nil {
			err = s.addFirstKey(all)
		}
		if err == nil {
			err = change(all)
		}
		if err != nil {
			return nil, err
		}
		value, err := s.encode(all)
		if err != nil {
			return nil, err
		}
		if _, ok, err := term.Store(ctx, v.Mutate(value)); err != nil {
			return nil, errNotLeading
		} else if ok {
			return all, nil
		}
	}
}
