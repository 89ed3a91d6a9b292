package agent

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/access/token"
	"mezzo/api/errs"
	"mezzo/internal/atomicfile"
)

// newGuard creates the guard that authenticates and authorizes requests to the HTTP API. It accepts
// two kinds of tokens: those that this agent issues to its containers, and those that masters issue
// at login.
func newGuard(c Config, d Deps, key token.ContainerKey) (*guard.Guard, error) {
	cfg := c.Guard
	cfg.Hosts = append([]string{c.Hostname, c.AdvertiseIP}, cfg.Hosts...) // names by which browsers may reach the agent
	check := func(text string) (access.Caller, error) {
		if container, err := key.Check(text); err == nil {
			return access.Caller{Container: &container}, nil
		}
		// It is not a container's token, so it can only be one that a master issued.
		if d.TokenKeys == nil {
			return access.Caller{}, fmt.Errorf("the token is not valid here: %w", errs.Invalid)
		}
		// A token issued for a single agent must name a host in this agent's certificate.
		return token.Check(d.TokenKeys(), text, d.Identity().HasName, time.Now())
	}
	return guard.New(cfg, guard.Deps{Log: d.Log, Audit: d.Log.With("component", "audit"), Token: check})
}

// containerKey reads the key that signs containers' tokens from path. If path is empty, it uses a
// file in workDir, and generates the key on first use. The key is stored on disk because containers,
// and so their tokens, survive a restart of the agent.
func containerKey(path, workDir string) (token.ContainerKey, error) {
	useDefault := path == ""
	if useDefault {
		path = filepath.Join(workDir, "meta", "token.key")
	}
	key, err := os.ReadFile(path)
	// Treat an empty file as missing: earlier releases left one after a crash or on a full disk.
	if useDefault && (errors.Is(err, fs.ErrNotExist) || err == nil && len(key) == 0) {
		key = make([]byte, token.MinKeyBytes)
		_, _ = rand.Read(key) // never fails (package crypto/rand)
		err = atomicfile.Write(path, key, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("jwt_secret_key: %w", err)
	}
	if len(key) < token.MinKeyBytes {
		return nil, fmt.Errorf("jwt_secret_key: %s has %d bytes, want at least %d: %w", path, len(key), token.MinKeyBytes, errs.Invalid)
	}
	return key, nil
}
