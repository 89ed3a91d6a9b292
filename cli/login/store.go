package login

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/atomicfile"
)

// Login holds a user's credentials for one cluster.
type Login struct {
	Masters   []string `json:"masters"` // "host:port", as the user named them
	Principal string   `json:"principal"`
	// Authority holds the trusted CA certificates, in PEM. Requests use TLS if it is set.
	Authority string    `json:"authority,omitempty"`
	Token     string    `json:"token,omitempty"`
	Expires   time.Time `json:"expires,omitzero"` // when Token expires
	// Secret is the principal's password for HTTP Basic authentication. It is set only if there is
	// no Token.
	Secret string `json:"secret,omitempty"`
}

// Store is the JSON file in which `mezzo login` saves a user's logins. Only its owner can read it.
// If Path is empty, the store has no logins and can't save any.
type Store struct{ Path string }

// errNoPath is the error for saving to a Store without a Path.
var errNoPath = fmt.Errorf("there is no directory for logins: set HOME or XDG_CONFIG_HOME: %w", errs.Invalid)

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

// file is the JSON format of a Store.
type file struct {
	Logins []Login `json:"logins"`
}

// All returns the stored logins; none if there is no file.
//
// Errors: errs.Corrupt naming the file.
func (s Store) All() ([]Login, error) {
	text, err := os.ReadFile(s.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read logins: %w", err)
	}
	var f file
	if err := json.Unmarshal(text, &f); err != nil {
		return nil, fmt.Errorf("%s is damaged; remove it and log in again: %w", s.Path, errs.Corrupt)
	}
	return f.Logins, nil
}

// Put stores a login. It replaces all stored logins that have a master in common with it.
func (s Store) Put(l Login) error {
	return s.update(l.Masters, func(rest []Login) []Login { return append(rest, l) })
}

// Remove deletes every login that lists one of the given masters. It reports whether there was any.
func (s Store) Remove(masters []string) (found bool, err error) {
	before, err := s.All()
	if err != nil {
		return false, err
	}
	found = slices.ContainsFunc(before, func(l Login) bool { return l.sharesMaster(masters) })
	return found, s.update(masters, func(rest []Login) []Login { return rest })
}

// update removes the logins for the given masters, passes the remaining ones to edit, and replaces
// the file with the result.
func (s Store) update(masters []string, edit func(rest []Login) []Login) error {
	if s.Path == "" {
		return errNoPath
	}
	all, err := s.All()
	if err != nil {
		return err
	}
	text, err := json.MarshalIndent(file{edit(slices.DeleteFunc(all, func(l Login) bool { return l.sharesMaster(masters) }))}, "", "  ")
	if err != nil {
		return fmt.Errorf("store logins: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(s.Path), 0o700); err != nil {
		return fmt.Errorf("store logins: %w", err)
	}
	if err := atomicfile.Write(s.Path, text, 0o600); err != nil {
		return fmt.Errorf("store logins: %w", err)
	}
	return nil
}

func (l *Login) sharesMaster(masters []string) bool {
	return slices.ContainsFunc(l.Masters, func(m string) bool { return slices.Contains(masters, m) })
}
