// Package closed provides the logins, ACLs and certificates with which benchmarks run a closed
// cluster, that is, one that requires TLS and authentication.
package closed

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"time"

	"mezzo/access/authority"
	"mezzo/access/enroll"
	v1 "mezzo/api/mesos/v1"
	"mezzo/master/proof"
)

// Cluster holds the secrets of a closed cluster. A nil *Cluster is valid, and stands for an open
// cluster (--insecure).
type Cluster struct {
	dir       string // work_dir of the first master; contains its identity and the credentials file
	authority *authority.Authority
	sealKey   authority.SealKey
}

// rules are ACLs that deny nothing that the benchmarks do, but force the master to authorize every
// framework, every task and every item in a response. The NONE rules forbid a role and a user named
// "secret", which no benchmark uses. The last rules allow new logins, profiles, gone agents, host files
// and image archives.
const rules = `{
	"register_frameworks": [{"principals": {"type": "NONE"}, "roles": {"values": ["secret"]}}],
	"run_tasks":  [{"principals": {"type": "NONE"}, "users": {"values": ["secret"]}}],
	"view_tasks": [{"principals": {"type": "NONE"}, "users": {"values": ["secret"]}}],
	"view_roles": [{"principals": {"type": "NONE"}, "roles": {"values": ["secret"]}}],
	"manage_access": [{"principals": {"values": ["bench"]}, "logins": {"type": "ANY"}}],
	"diagnose_machines": [{"principals": {"values": ["bench"]}, "machines": {"type": "ANY"}}],
	"mark_agents_gone": [{"principals": {"values": ["bench"]}, "agents": {"type": "ANY"}}],
	"use_host":   [{"principals": {"values": ["bench"]}, "features": {"values": ["files", "archives", "network"]}}]}`

// Principal is the login that all frameworks use.
const Principal = "bench"

// secret is the password of Principal.
const secret = "only-on-loopback"

// Bootstrap sets up a new closed cluster on 127.0.0.1. It creates the certificate authority and the
// credentials file in workDir, which must be the work_dir of the first master.
func Bootstrap(workDir string) (*Cluster, error) {
	firstMaster, err := enroll.Bootstrap(enroll.Config{Dir: filepath.Join(workDir, "identity"), Names: []string{"127.0.0.1"}}, time.Now())
	if err != nil {
		return nil, err
	}
	c := &Cluster{dir: workDir}
	if c.authority, c.sealKey, err = firstMaster.Authority(); err != nil {
		return nil, err
	}
	return c, os.WriteFile(filepath.Join(workDir, "logins"), []byte(Principal+" "+secret), 0o600)
}

// Open returns the Cluster that another process has bootstrapped in workDir.
func Open(ctx context.Context, workDir string) (*Cluster, error) {
	firstMaster, err := enroll.Open(ctx, enroll.Config{Dir: filepath.Join(workDir, "identity")})
	if err != nil {
		return nil, err
	}
	c := &Cluster{dir: workDir}
	c.authority, c.sealKey, err = firstMaster.Authority()
	return c, err
}

// Dir returns the directory for Open; it is empty in an open cluster.
func (c *Cluster) Dir() string {
	if c == nil {
		return ""
	}
	return c.dir
}

// Flags returns the security flags for a master or an agent.
func (c *Cluster) Flags(k authority.Kind) []string {
	if c == nil {
		return []string{"--insecure"}
	}
	flags := []string{"--join=" + c.authority.Token(k, time.Now().Add(authority.TokenLife)).String()}
	if k == authority.Master {
		flags = append(flags, "--credentials="+filepath.Join(c.dir, "logins"), "--acls="+rules)
	}
	return flags
}

// Client returns a framework's TLS configuration and login. Both are nil in an open cluster.
func (c *Cluster) Client() (*tls.Config, *v1.Credential) {
	if c == nil {
		return nil, nil
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.authority.Root())
	return &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"}, &v1.Credential{Principal: new(Principal), Secret: new(secret)}
}

// Signer returns the signer of the masters' proofs of launches; nil in an open cluster.
func (c *Cluster) Signer() *proof.Signer {
	if c == nil {
		return nil
	}
	return proof.NewSigner(c.sealKey.ProofKey())
}

// SimulatedAgent returns the TLS configuration and identity of a simulated agent with the given machine ID; nil in
// an open cluster. To leave the CPUs to the masters, the configuration does not check the master's certificate.
// The master does all its usual work.
func (c *Cluster) SimulatedAgent(machine string) (*tls.Config, func() *authority.Identity, error) {
	if c == nil {
		return nil, nil, nil
	}
	key, request, err := authority.NewKey()
	if err != nil {
		return nil, nil, err
	}
	certificate, err := c.authority.Sign(authority.Machine{Kind: authority.Agent, ID: machine},
		authority.Request{PublicKey: request}, time.Now())
	if err != nil {
		return nil, nil, err
	}
	identity, err := authority.NewIdentity(append(certificate, c.authority.Root()...), key,
		authority.Trust{Roots: string(c.authority.Root())})
	if err != nil {
		return nil, nil, err
	}
	current := func() *authority.Identity { return identity }
	cfg := authority.Client(current, authority.Master)
	cfg.VerifyConnection = nil // skip the check of the master's certificate
	return cfg, current, nil
}

// MachineLogin is like SimulatedAgent, and returns only the TLS configuration.
func (c *Cluster) MachineLogin(machine string) (*tls.Config, error) {
	cfg, _, err := c.SimulatedAgent(machine)
	return cfg, err
}
