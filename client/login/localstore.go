package login

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"mezzo/internal/atomicfile"
)

// PutLocal stores the login that `mezzo local` creates for the user who started it. Each port gets a separate file,
// so that clusters that start at the same time don't overwrite each other's logins. Commands use this login if
// they can't find the server's unix socket, for example because the server is behind a proxy or in a container or
// VM.
func (s Store) PutLocal(port string, l Login) error {
	if s.Path == "" {
		return errNoPath
	}
	text, err := json.Marshal(l)
	if err != nil {
		return fmt.Errorf("store the credentials: %w", err)
	}
	path := s.localPath(port)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("store the credentials: %w", err)
	}
	if err := atomicfile.Write(path, text, 0o600); err != nil {
		return fmt.Errorf("store the credentials: %w", err)
	}
	return nil
}

// RemoveLocal removes what PutLocal stored.
func (s Store) RemoveLocal(port string) error {
	if s.Path == "" {
		return nil
	}
	if err := os.Remove(s.localPath(port)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the credentials: %w", err)
	}
	return nil
}

func (s Store) localPath(port string) string {
	return filepath.Join(filepath.Dir(s.Path), "local", filepath.Base(port)+".json")
}

// localLogin returns the login that PutLocal stored for the port of a loopback address. It returns false if there is none
// or it has expired.
func (s Store) localLogin(address string, now time.Time) (l Login, ok bool) {
	if s.Path == "" {
		return l, false
	}
	host, port, err := net.SplitHostPort(address)
	if ip := net.ParseIP(host); err != nil || host != "localhost" && !ip.IsLoopback() {
		return l, false
	}
	text, err := os.ReadFile(s.localPath(port))
	if err != nil || json.Unmarshal(text, &l) != nil || now.After(l.Expires) {
		return Login{}, false
	}
	l.Masters = []string{address}
	return l, true
}
