package login

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"mezzo/api/errs"
	"mezzo/api/lazy"
	"mezzo/internal/atomicfile"
)

// Store is the JSON file in which `mezzo login` saves a user's logins. Only its owner can read it.
// If Path is empty, the store has no logins and can't save any.
type Store struct{ Path string }

// errNoPath is the error for saving to a Store without a Path.
var errNoPath = fmt.Errorf("there is no directory for credentials: set HOME or XDG_CONFIG_HOME: %w", errs.Invalid)

// DefaultPath returns the path of the logins file: below $XDG_CONFIG_HOME if that is set, and otherwise below $HOME/.config.
// It returns "" if neither is set.
func DefaultPath(env func(string) string) string {
	if dir := env("XDG_CONFIG_HOME"); dir != "" {
		return filepath.Join(dir, "mezzo", "logins.json")
	}
	if home := env("HOME"); home != "" {
		return filepath.Join(home, ".config", "mezzo", "logins.json")
	}
	return ""
}

// LocalContext is the name of the context that always exists: the master on this machine, at DefaultMaster.
const LocalContext = "local"

// DefaultMaster is the address of the master in LocalContext.
const DefaultMaster = "127.0.0.1:5050"

// Contexts is the content of a Store.
type Contexts struct {
	Current string  `json:"current,omitempty"` // the login that commands use by default; empty: LocalContext
	Logins  []Login `json:"logins"`

	LocalTeam string `json:"local_team,omitempty"` // the Login.Team of LocalContext
}

// Load returns the content of the file, which is empty if there is no file.
//
// Errors: errs.Corrupt naming the file.
func (s Store) Load() (*Contexts, error) {
	c := &Contexts{}
	text, err := os.ReadFile(s.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read credentials: %w", err)
	}
	if err := json.Unmarshal(text, c); err != nil || slices.ContainsFunc(c.Logins, func(l Login) bool { return len(l.Masters) == 0 }) {
		return nil, fmt.Errorf("%s is damaged; remove it and run `mezzo login`: %w", s.Path, errs.Corrupt)
	}
	return c, nil
}

// Update passes the content of the file to edit, and saves the result unless edit fails. Updates by
// several commands take turns, so that none is lost.
func (s Store) Update(edit func(*Contexts) error) error {
	if s.Path == "" {
		return errNoPath
	}
	unlock, err := s.lock()
	if err != nil {
		return fmt.Errorf("store credentials: %w", err)
	}
	defer unlock()
	c, err := s.Load()
	if err != nil {
		return err
	}
	if err := edit(c); err != nil {
		return err
	}
	text, err := json.MarshalIndent(c, "", "  ")
	if err == nil {
		err = atomicfile.Write(s.Path, text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("store credentials: %w", err)
	}
	return nil
}

// lock creates the directory of the file, and waits until no other command has locked it.
func (s Store) lock() (unlock func(), err error) {
	if err := os.MkdirAll(filepath.Dir(s.Path), 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(filepath.Dir(s.Path))
	if err != nil {
		return nil, err
	}
	_ = syscall.Flock(int(dir.Fd()), syscall.LOCK_EX) // some network file systems have no locks; each write is atomic anyway
	return func() { _ = dir.Close() }, nil
}

// isOwn reports whether the file belongs to the user of this process. It does not after `sudo -E`, and
// replacing it would then lock its owner out.
func (s Store) isOwn() bool {
	info, err := os.Stat(s.Path)
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Geteuid()
}

// Find returns the login with a name, or nil. The result points into c.
func (c *Contexts) Find(name string) *Login {
	if i := slices.IndexFunc(c.Logins, func(l Login) bool { return l.Name == name }); i >= 0 {
		return &c.Logins[i]
	}
	return nil
}

// Get is like Find, but returns an errs.NotFound for the user instead of nil.
func (c *Contexts) Get(name string) (*Login, error) {
	if l := c.Find(name); l != nil {
		return l, nil
	}
	return nil, fmt.Errorf("there is no context %q: `mezzo context` lists them, `mezzo login --master=HOST` adds one: %w", name, errs.NotFound)
}

// Put stores l, in place of the login with the same name.
func (c *Contexts) Put(l Login) {
	if old := c.Find(l.Name); old != nil {
		*old = l
	} else {
		c.Logins = append(c.Logins, l)
	}
}

// Remove deletes the login with a name. If it was the current one, LocalContext becomes current.
func (c *Contexts) Remove(name string) {
	c.Logins = slices.DeleteFunc(c.Logins, func(l Login) bool { return l.Name == name })
	if c.Current == name {
		c.Current = ""
	}
}

// preferred returns all logins, the current one first.
func (c *Contexts) preferred() (all []*Login) {
	for i := range c.Logins {
		if l := &c.Logins[i]; l.Name == c.Current {
			all = slices.Insert(all, 0, l)
		} else {
			all = append(all, l)
		}
	}
	return all
}

// Listing returns the login that lists one of the addresses as a master, or nil. If logins of different
// clusters do, only the server's certificate can decide, and it returns nil too.
func (c *Contexts) Listing(addresses ...string) *Login {
	found := slices.DeleteFunc(c.preferred(), func(l *Login) bool { return !slices.ContainsFunc(addresses, l.lists) })
	if len(found) == 0 {
		return nil
	}
	roots := found[0].ClusterRoots()
	for _, other := range found[1:] {
		if others := other.ClusterRoots(); len(roots) > 0 && len(others) > 0 && !shareRoot(roots, others) {
			return nil
		}
	}
	return found[0]
}

var contextName = lazy.Regexp(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,99}$`)

// CheckName returns an errs.Invalid if a login can't have this name.
func CheckName(name string) error {
	if name == LocalContext {
		return fmt.Errorf("the context %q is always the master on this machine: choose another name: %w", name, errs.Invalid)
	}
	if !contextName().MatchString(name) {
		return fmt.Errorf("context %q: want at most 100 letters, digits and . _ @ -: %w", name, errs.Invalid)
	}
	return nil
}

// FreeName returns an unused name for a new login. It is based on the cluster's name or, if that is
// not suitable, on the host in the address of a master.
func (c *Contexts) FreeName(cluster, address string) string {
	host, _, _ := net.SplitHostPort(address)
	base := "cluster"
	if CheckName(cluster) == nil {
		base = cluster
	} else if CheckName(host) == nil {
		base = host
	}
	name := base
	for n := 2; c.Find(name) != nil; n++ {
		name = fmt.Sprint(base, "-", n)
	}
	return name
}
