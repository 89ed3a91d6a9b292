package enroll

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/access/authority"
	"mezzo/api/errs"
	"mezzo/internal/atomicfile"
)

// Config describes where a machine stores its identity, and how it gets one.
type Config struct {
	Dir   string   // where the identity is stored; readable only by the user that mezzo runs as
	Names []string // host names and addresses under which others reach the machine
	// Address returns the machine's current IP address. Run renews a certificate that lacks it, since
	// masters add the address that a request comes from. It may be nil.
	Address func() string
	// Masters returns the addresses, "host:port", of masters to ask. Several goroutines may call it.
	Masters func() []string
	Token   string // join token; needed only while the machine has no valid certificate
	// Joining is the alternative to Token: a TLS configuration with a client certificate from the
	// organization's own certificate authority. It is used only if Token is empty, and may be nil.
	Joining *tls.Config
	// Dial opens connections to masters. If it is nil, the default dialer is used. Tests replace it.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	Log  *slog.Logger
}

// Files in Config.Dir.
const (
	keyFile         = "node.key"
	certificateFile = "node.crt"
	// pairFile contains both the certificate and the key. It is the fallback after a crash that
	// replaced only one of the two files above.
	pairFile      = "node.pem"
	trustFile     = "trust.json"       // the Trust: root certificates, keys that verify login tokens, and revoked machines
	authorityFile = "authority.crt"    // a copy of the root certificates, for curl and the like
	sealedFile    = "authority.sealed" // masters only: the certificate authority, encrypted ("sealed")
	sealKeyFile   = "authority.lock"   // masters only: the key that decrypts sealedFile
)

// Machine manages this machine's identity (its key, certificate and Trust), in memory and on disk.
// On agents, Run keeps the identity up to date; on masters, Registrar.Follow does. It is safe for
// concurrent use.
type Machine struct {
	cfg     Config
	current atomic.Pointer[authority.Identity]
	opened  time.Time // when Open was called
	// refused lists the names that the masters left out when Run last asked for them. Only updateNames uses it.
	refused []string

	writeMu       sync.Mutex // held while files and current are replaced; guards the following fields
	trustUnsaved  bool       // the Trust in current may be newer than the one on disk
	unsavedSealed []byte     // the sealed authority that has yet to be saved; nil if there is none
}

// Open returns the identity that is stored in cfg.Dir. If there is none, Open joins the cluster
// with cfg.Token, and retries until ctx ends.
//
// Errors: errs.NotFound if there is neither an identity nor a token; errs.Invalid if the
// masters refuse the token.
func Open(ctx context.Context, cfg Config) (*Machine, error) {
	m := &Machine{cfg: cfg, opened: time.Now()}
	err := m.load()
	if !errors.Is(err, fs.ErrNotExist) {
		return m, err
	}
	return m, m.join(ctx)
}

// join gets a certificate with Config.Token or Config.Joining. Its errors are those of Open.
func (m *Machine) join(ctx context.Context) error {
	tlsConfig := m.cfg.Joining
	if m.cfg.Token != "" {
		token, err := authority.ParseToken(m.cfg.Token)
		if err != nil {
			return err
		}
		tlsConfig = authority.Joining(token)
	}
	if tlsConfig == nil {
		return fmt.Errorf("this machine has to join the cluster: give it --join=TOKEN; `mezzo token` on a master prints one: %w", errs.NotFound)
	}
	if err := os.MkdirAll(m.cfg.Dir, 0o700); err != nil {
		return fmt.Errorf("join the cluster: %w", err)
	}
	return m.obtainCertificate(ctx, "/join", m.cfg.Token, tlsConfig)
}

// Rejoin gets a new certificate with Config.Token, and keeps the machine's ID. Its errors are those of Open.
func (m *Machine) Rejoin(ctx context.Context) error { return m.join(ctx) }

// Bootstrap starts a new cluster: it creates the cluster's authority, and the identity of this first master.
func Bootstrap(cfg Config, now time.Time) (*Machine, error) {
	a, err := authority.New()
	if err != nil {
		return nil, err
	}
	sealKey, err := authority.NewSealKey()
	if err != nil {
		return nil, err
	}
	return Found(cfg, a, sealKey, now)
}

// Found gives the first master of a cluster with this authority its identity. If cfg has no names, the master adds its
// own when it starts.
func Found(cfg Config, a *authority.Authority, sealKey authority.SealKey, now time.Time) (*Machine, error) {
	// A temporary Registrar signs the first certificate. There is no client, so the HTTP request
	// below is empty.
	registrar := NewRegistrar(RegistrarConfig{Authority: a, SealKey: sealKey})
	key, csr, err := authority.NewKey()
	if err != nil {
		return nil, err
	}
	reply, err := registrar.sign(a, authority.Machine{Kind: authority.Master, ID: newID()},
		CertRequest{Request: string(csr), Names: cfg.Names}, &http.Request{}, now)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the cluster: %w", err)
	}
	m := &Machine{cfg: cfg}
	return m, m.saveIdentity(key, reply)
}

// CertifyAgent signs the certificate of an agent on this master's machine, and saves it in cfg.Dir. No master needs
// to run. An agent that has an identity keeps its ID.
func (m *Machine) CertifyAgent(cfg Config, now time.Time) error {
	a, sealKey, err := m.Authority()
	if err != nil {
		return err
	}
	agent := &Machine{cfg: cfg}
	who := authority.Machine{Kind: authority.Agent, ID: newID()}
	if err := agent.load(); err == nil {
		who = agent.Identity().Machine
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	key, csr, err := authority.NewKey()
	if err != nil {
		return err
	}
	// Sign as if the agent had called this master over loopback.
	registrar := NewRegistrar(RegistrarConfig{Authority: a, SealKey: sealKey, Own: cfg.Names, Reserved: func() []string { return nil }})
	reply, err := registrar.sign(a, who, CertRequest{Request: string(csr), Names: cfg.Names}, &http.Request{RemoteAddr: "127.0.0.1:0"}, now)
	if err != nil {
		return err
	}
	return agent.saveIdentity(key, reply)
}

// Identity returns the current identity. Run replaces it when it renews the certificate.
func (m *Machine) Identity() *authority.Identity { return m.current.Load() }

// TokenKeys returns the keys that verify the tokens of people and programs that logged in.
func (m *Machine) TokenKeys() []ed25519.PublicKey { return m.Identity().Trust().TokenKeys }

// Authority returns the authority that this master stores on its disk, and the key that encrypts it.
func (m *Machine) Authority() (a *authority.Authority, sealKey authority.SealKey, err error) {
	sealed, err := os.ReadFile(filepath.Join(m.cfg.Dir, sealedFile))
	if err != nil {
		return nil, sealKey, fmt.Errorf("read the certificate authority: %w", err)
	}
	key, err := os.ReadFile(filepath.Join(m.cfg.Dir, sealKeyFile))
	if err != nil {
		return nil, sealKey, fmt.Errorf("read the CA's key: %w", err)
	}
	if len(key) != len(sealKey) {
		return nil, sealKey, fmt.Errorf("%s is damaged; copy it from another master: %w", filepath.Join(m.cfg.Dir, sealKeyFile), errs.Corrupt)
	}
	copy(sealKey[:], key)
	a, err = authority.Open(sealed, sealKey)
	return a, sealKey, err
}

// load reads the identity from disk and makes it the current one. The error wraps fs.ErrNotExist if
// a required file is missing, as on a machine that has not joined yet.
func (m *Machine) load() error {
	var readErr error
	read := func(name string) []byte {
		b, err := os.ReadFile(filepath.Join(m.cfg.Dir, name))
		readErr = errors.Join(readErr, err)
		return b
	}
	certificate, key := read(certificateFile), read(keyFile)
	var t authority.Trust
	text, err := os.ReadFile(filepath.Join(m.cfg.Dir, trustFile))
	if err == nil {
		err = json.Unmarshal(text, &t)
	}
	if err = errors.Join(readErr, err); err != nil {
		return fmt.Errorf("read this machine's identity: %w", err)
	}
	identity, err := authority.NewIdentity(certificate, key, t)
	// A crash during renewal can leave a new key with the old certificate. Fall back to pairFile then.
	if pair, pairErr := os.ReadFile(filepath.Join(m.cfg.Dir, pairFile)); err != nil && pairErr == nil {
		identity, err = authority.NewIdentity(pair, pair, t)
	}
	if err != nil {
		return fmt.Errorf("read this machine's identity in %s: %w", m.cfg.Dir, err)
	}
	m.current.Store(identity)
	return nil
}

// saveIdentity saves an identity to disk and makes it the current one. It writes the certificate last, to be safe against
// a crash: a new machine then finds no certificate and joins again, and a renewing machine whose key and
// certificate don't match falls back to pairFile.
func (m *Machine) saveIdentity(key []byte, resp certResponse) error {
	m.writeMu.Lock()
	defer m.writeMu.Unlock()
	if current := m.Identity(); current != nil { // the master that signed may not know the newest revocations yet
		resp.Revoked = slices.Concat(resp.Revoked, current.Trust().Revoked)
		slices.Sort(resp.Revoked)
		resp.Revoked = slices.Compact(resp.Revoked)
		if current.Machine.Kind == authority.Agent && resp.Epoch > current.Trust().Epoch { // remind must come first
			resp.Epoch, resp.Receipts = current.Trust().Epoch, current.Trust().Receipts
		}
	}
	identity, err := authority.NewIdentity([]byte(resp.Certificate), key, resp.Trust)
	if err != nil {
		return fmt.Errorf("the master's answer: %w", err)
	}
	files, err := trustFiles(resp.Trust)
	if err == nil {
		err = m.writeFiles(slices.Concat([]file{{sealedFile, resp.Sealed}, {sealKeyFile, resp.SealKey}}, files,
			[]file{{pairFile, append([]byte(resp.Certificate), key...)}, {keyFile, key}, {certificateFile, []byte(resp.Certificate)}}))
	}
	if err != nil {
		return fmt.Errorf("save this machine's identity: %w", err)
	}
	m.current.Store(identity)
	return nil
}

// updateTrust replaces the machine's Trust with t and saves it, if it has changed. Masters also pass the sealed
// authority to be saved; agents pass nil. If saving fails, the next call of updateTrust or retrySave tries again.
func (m *Machine) updateTrust(t authority.Trust, sealed []byte) error {
	if len(t.TokenKeys) == 0 {
		return fmt.Errorf("the master sent no keys to verify tokens: %w", errs.Invalid)
	}
	m.writeMu.Lock()
	defer m.writeMu.Unlock()
	if !t.Equal(m.Identity().Trust()) {
		identity, err := m.Identity().WithTrust(t)
		if err != nil {
			return err
		}
		m.current.Store(identity) // before saving, so that revocations take effect even if the disk is full
		m.trustUnsaved = true
	}
	if sealed != nil {
		m.unsavedSealed = sealed
	}
	return m.saveTrustLocked()
}

// retrySave saves the changes that updateTrust could not save, if there are any.
func (m *Machine) retrySave() error {
	m.writeMu.Lock()
	defer m.writeMu.Unlock()
	return m.saveTrustLocked()
}

// saveTrustLocked writes the Trust and the sealed authority if they are unsaved. The caller holds m.writeMu.
func (m *Machine) saveTrustLocked() (err error) {
	var files []file
	if m.trustUnsaved {
		if files, err = trustFiles(m.Identity().Trust()); err != nil {
			return err
		}
	}
	if err := m.writeFiles(append(files, file{sealedFile, m.unsavedSealed})); err != nil {
		return fmt.Errorf("save the cluster's certificates and revocations: %w", err)
	}
	m.trustUnsaved, m.unsavedSealed = false, nil
	return nil
}

// file is a file in Config.Dir. Empty ones are not written.
type file struct {
	name string
	text []byte
}

// trustFiles returns the files that t is stored in.
func trustFiles(t authority.Trust) ([]file, error) {
	text, err := json.Marshal(t)
	return []file{{authorityFile, []byte(t.Roots)}, {trustFile, text}}, err
}

// writeFiles writes the non-empty files in order, each atomically, and stops at the first error.
func (m *Machine) writeFiles(files []file) error {
	for _, f := range files {
		if len(f.text) == 0 {
			continue
		}
		if err := atomicfile.Write(filepath.Join(m.cfg.Dir, f.name), f.text, 0o600); err != nil {
			return err
		}
	}
	return nil
}
