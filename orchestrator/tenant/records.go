package tenant

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/api/wire/features"
	"mezzo/internal/sorted"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/core/effect"
	corestate "mezzo/orchestrator/core/state"
	"mezzo/orchestrator/incidents"
	"mezzo/replog/state"
)

// The names of a tenant's variables, below Config.Prefix. TENANT is a hash of the team's name. The names are
// persistent, so they must not change.
//
//	tenant/TENANT        its header
//	core/TENANT/KEY      the records of its core
//	secret/TENANT/NAME   a secretRecord
//	event/TENANT/KEY     a storedEvent; these outlast the header
const (
	headerPrefix = "tenant/"
	corePrefix   = "core/"
	secretPrefix = "secret/"
	eventPrefix  = "event/"
)

// header is what the shell stores about a tenant.
type header struct {
	Features *features.Set `json:"features,omitempty"`
	Team     string        `json:"team"`
	// Framework is the ID of the tenant's framework. It is saved before the first SUBSCRIBE, so that no crash leaves a
	// second framework behind. It is empty while the tenant has no services.
	Framework string `json:"framework"`
	Salt      []byte `json:"salt"` // the key of spec.Project.Seal
	// TornDown is true from an operator's removal of the framework until the next change of a service.
	TornDown bool `json:"torn_down,omitempty"`
}

func decodeHeader(text []byte) (h header, err error) {
	if err := json.Unmarshal(text, &h); err != nil {
		return header{}, fmt.Errorf("%w: %w", err, errs.Corrupt)
	}
	return h, nil
}

// encode returns the JSON of a header, secretRecord or storedEvent, none of which has anything that JSON can't encode.
func encode(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return text
}

// records reads and writes the variables of one tenant. Each write is conditional on the version that it last saw.
type records struct {
	store  state.Store
	header string // the name of the header's variable
	core   string // the prefix of the core's variables
	secret string // the prefix of the secrets' variables
	event  string // the prefix of the events' variables

	saved     map[string]state.Variable // all of the tenant's variables, by name
	bytes     int                       // the sum of chargeOf for them
	uncharged int64                     // the bytes of the writes that the team has not paid for yet

	// These fields index saved, so that no request has to search a team's whole history.
	coreRecords int             // the number of names below core
	secrets     map[string]bool // the rest of the names below secret
	events      eventIndex      // the rest of the names below event, without incidents
}

// loadRecords returns the records of a tenant. There are none if it is new.
func loadRecords(set *Set, team string) *records {
	hash, prefix := hashOf(team), set.cfg.Prefix
	r := &records{
		store: set.deps.Store, header: prefix + headerPrefix + hash, core: prefix + corePrefix + hash + "/",
		secret: prefix + secretPrefix + hash + "/", event: prefix + eventPrefix + hash + "/", saved: map[string]state.Variable{},
	}
	for _, part := range []string{r.header, r.core, r.secret, r.event} {
		for _, v := range set.deps.Stored(part) {
			r.put(v)
		}
	}
	return r
}

// checkRecords returns an error if the record of a secret can't be read, because the tenant decodes those records only when it needs
// them. It logs the events that can't be read: they are only history, so they must not stop the team's services.
//
// Errors: errs.Corrupt.
func (t *tenant) checkRecords() error {
	for _, name := range sorted.Keys(t.records.saved) {
		value := t.records.saved[name].Value()
		switch {
		case strings.HasPrefix(name, t.records.secret) && json.Unmarshal(value, new(secretRecord)) != nil: // its error could quote a secret
			return fmt.Errorf("variable %s can't be read; docs/operation/upgrades.md has the next step: %w", name, errs.Corrupt)
		case strings.HasPrefix(name, t.records.event) && json.Unmarshal(value, new(storedEvent)) != nil:
			t.log.Error("a stored event can't be read, so the team's history lacks it", "variable", name)
		}
	}
	return nil
}

// chargeOf returns the bytes of memory that a team pays for a variable, which may be the zero value.
func chargeOf(v state.Variable) int {
	if v.Version() == 0 {
		return 0
	}
	return corestate.RecordBytes(v.Name(), v.Value())
}

// exists reports whether the log has the tenant.
func (r *records) exists() bool { return r.saved[r.header].Version() != 0 }

// put notes that the log has a variable, or a new version of it.
func (r *records) put(v state.Variable) {
	old, known := r.saved[v.Name()]
	r.bytes += chargeOf(v) - chargeOf(old)
	r.saved[v.Name()] = v
	if known {
		return
	}
	if key, ok := r.eventKey(v); ok {
		r.events.add(key)
	} else if name, ok := strings.CutPrefix(v.Name(), r.secret); ok {
		if r.secrets == nil {
			r.secrets = map[string]bool{}
		}
		r.secrets[name] = true
	} else if strings.HasPrefix(v.Name(), r.core) {
		r.coreRecords++
	}
}

// remove notes that the log no longer has a variable.
func (r *records) remove(v state.Variable) {
	r.bytes -= chargeOf(v)
	delete(r.saved, v.Name())
	if key, ok := r.eventKey(v); ok {
		r.events.remove(key)
	} else if name, ok := strings.CutPrefix(v.Name(), r.secret); ok {
		delete(r.secrets, name)
	} else if strings.HasPrefix(v.Name(), r.core) {
		r.coreRecords--
	}
}

// eventKey returns the key of v in r.events, if v belongs there.
func (r *records) eventKey(v state.Variable) (key string, ok bool) {
	key, ok = strings.CutPrefix(v.Name(), r.event)
	return key, ok && !incidents.IsKey(key)
}

// below returns the values of the variables with a prefix, by the rest of their names. It visits all variables.
func (r *records) below(prefix string) map[string][]byte {
	values := map[string][]byte{}
	for name, v := range r.saved {
		if key, ok := strings.CutPrefix(name, prefix); ok {
			values[key] = v.Value()
		}
	}
	return values
}

// errNotSaved marks a failed commit. What the tenant has in memory may then differ from the log.
var errNotSaved = errors.New("the change was not saved")

// commit applies changes, whose keys are whole names, as one transaction.
//
// Errors: errNotSaved, with errs.Exhausted if the transaction is too large, and otherwise with errs.Unavailable.
func (r *records) commit(ctx context.Context, changes []effect.Record) error {
	var txn state.Txn
	for _, c := range changes {
		r.uncharged += int64(len(c.Key) + len(c.Value))
		old := r.saved[c.Key]
		switch {
		case c.Value != nil:
			txn.Put = append(txn.Put, state.Restore(c.Key, old.Version(), c.Value))
		case old.Version() != 0:
			txn.Delete = append(txn.Delete, old)
		}
	}
	if len(txn.Put)+len(txn.Delete) == 0 {
		return nil
	}
	newest, ok, err := supervise.Commit(ctx, r.store.Commit, txn)
	switch {
	case errors.Is(err, errs.Exhausted):
		return fmt.Errorf("%w; change fewer services at once: %w", errNotSaved, err)
	case err != nil:
		return &uncertainError{err}
	case !ok:
		return fmt.Errorf("%w, because another master wrote to the log: %w", errNotSaved, errs.Unavailable)
	}
	for _, v := range txn.Delete {
		r.remove(v)
	}
	for _, v := range newest {
		r.put(v)
	}
	return nil
}

// uncertainError is a commit that the next leader may or may not find in the log.
type uncertainError struct{ cause error }

func (e *uncertainError) Error() string {
	return "the master stopped leading while it saved the change: " + e.cause.Error()
}

func (e *uncertainError) Unwrap() []error { return []error{errNotSaved, errs.Unavailable} }

// FailureReason implements failure.Explained.
func (*uncertainError) FailureReason() failure.Reason { return failure.Uncertain }
