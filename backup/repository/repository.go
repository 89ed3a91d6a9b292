// Package repository knows where snapshots go, beside the leading master. It keeps the settings for S3 and the cluster's key in
// the log, gives each step what it needs to open one repository, and stores backups of the masters on a schedule.
//
//	cluster's key ─ HMAC with the team's name ─▶ team's key ─▶ password of each of the team's repositories
//	              └ passphrase of age ─────────▶ backups of the masters
//
// Package mezzo/api/mezzo/repository has the API, and docs/design/volumes.md#repositories-and-keys gives the reasons.
package repository

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/access/token"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
	repoclient "mezzo/client/repository"
	"mezzo/replog/state"
)

// Ensemble is the masters' replicated log.
type Ensemble interface {
	State() *state.State // this master's copy of the variables
	Term() *state.Term   // write access; nil unless this master leads
}

// Machines knows the cluster's certificates. *enroll.Registrar implements it.
type Machines interface {
	Authority() *authority.Authority
}

// Deps holds what the program provides to a Server.
type Deps struct {
	Log      *slog.Logger
	Ensemble Ensemble
	Variable string // the name of the settings in the log; only masters may have access to it
	Masters  Masters
	// FirstKeyFile is the path of api.FirstKeyFile, which need not exist.
	FirstKeyFile string
	// IsLocal is api.Status.Local.
	IsLocal bool
	// Guard returns the master's guard. The Server calls it only while it serves a request.
	Guard func() *guard.Guard
	// Machines and SealKey are nil without certificates.
	Machines Machines
	SealKey  *authority.SealKey
}

// Server has the settings and the keys. It is safe for concurrent use.
type Server struct {
	deps  Deps
	cache atomic.Pointer[decoded]   // the last result of read
	seen  atomic.Pointer[situation] // what Run has found last; nil outside its loop
}

// New returns a Server. The master must call Run in each term.
func New(d Deps) *Server {
	d.Log = d.Log.With("component", "repository")
	return &Server{deps: d}
}

// Bucket returns the "s3://BUCKET/PREFIX" that gets new snapshots, or "" if they go to other agents.
func (s *Server) Bucket() string {
	all, err := s.read()
	if err != nil {
		return "" // Access reports it
	}
	return all.Current
}

// Access returns the address and credentials of one repository of a team. store is the agent that has the repository, and empty
// for S3. worker is the agent that gets the result, whose revocation ends the ticket. The first call creates the cluster's key.
//
// Errors: errs.Unavailable; errs.Invalid; errs.NotFound for a bucket that the masters have forgotten; errs.Corrupt.
func (s *Server) Access(ctx context.Context, team string, r volumes.Repository, store, worker volumes.Endpoint) (volumes.Access, error) {
	name := api.Name{Kind: api.Volumes, Team: team, Volume: r.Volume}
	if r.Store.Scratch {
		name.Kind = api.Moves
	}
	if err := name.Check(); err != nil {
		return volumes.Access{}, err
	}
	all, err := s.read()
	if err == nil && (len(all.Keys) == 0 || all.Keys[0].MovesOnly && !r.Store.Scratch) {
		all, err = s.update(ctx, func(all *settings) error {
			all.ensureKey(r.Store.Scratch)
			return nil
		})
	}
	if err != nil {
		return volumes.Access{}, err
	}
	a, err := s.reach(all, name, r.Store.S3, store, worker)
	if err != nil {
		return volumes.Access{}, err
	}
	a.Password = api.TeamKey(all.Keys[0].Text, team)
	for _, k := range all.Keys[1:] {
		a.FormerPasswords = append(a.FormerPasswords, api.TeamKey(k.Text, team))
	}
	return a, nil
}

// Stored returns the names of the team's volumes that have a repository in a store, or of the teams in a bucket if team is empty.
// at is the agent that has the store, and empty for S3. It needs no key, and creates none.
//
// Errors: errs.Invalid; those of Access and of the store.
func (s *Server) Stored(ctx context.Context, team string, store volumes.Store, at volumes.Endpoint) (names []string, err error) {
	dir := api.Name{Kind: api.Volumes, Team: team}
	if !dir.IsIndex() {
		return nil, fmt.Errorf("%.300q is not the name of a team: %w", team, errs.Invalid)
	}
	all, err := s.read()
	if err != nil {
		return nil, err
	}
	a, err := s.reach(all, dir, store.S3, at, volumes.Endpoint{} /* worker */)
	if err != nil {
		return nil, err
	}
	found, err := repoclient.Index(ctx, a)
	for _, part := range found {
		switch n, err := api.ParseName(dir.String() + "/" + part); {
		case team == "" && n.IsIndex() && n.Team != "":
			names = append(names, n.Team)
		case team != "" && err == nil:
			names = append(names, n.Volume)
		}
	}
	return names, err
}

// Keyring returns the fingerprints of the cluster's keys.
func (s *Server) Keyring() (text string) {
	all, err := s.read()
	if err != nil {
		return "" // Access reports it
	}
	for _, k := range all.Keys {
		text += api.Fingerprint(k.Text) + " "
	}
	return text
}

// reach returns the Access, without a password, for a repository in the bucket at url. If url is empty, the repository is
// on the agent store. worker is as for Access, and empty if the leader keeps the result.
func (s *Server) reach(all *settings, name api.Name, url string, store, worker volumes.Endpoint) (a volumes.Access, err error) {
	if url == "" {
		a.Peer, err = s.peerAccess(name, store, worker)
		return a, err
	}
	i := all.bucket(url)
	if i < 0 {
		return a, fmt.Errorf("the masters have no credentials for %.300s: an admin can add them with `mezzo admin repository set`: %w",
			url, errs.NotFound)
	}
	return bucketAccess(all.Buckets[i], name.String()), nil
}

// bucketAccess returns the Access for a directory below the prefix of a bucket.
func bucketAccess(b api.Setting, dir string) volumes.Access {
	bucket, prefix, _ := strings.Cut(strings.TrimPrefix(b.URL, "s3://")+"/"+dir+"/", "/")
	return volumes.Access{S3: &volumes.S3Access{
		Endpoint: b.Endpoint, Region: b.Region, Bucket: bucket, Prefix: prefix, AccessKey: b.AccessKey, SecretKey: b.SecretKey, CA: b.CA,
	}}
}

func (s *Server) peerAccess(name api.Name, store, worker volumes.Endpoint) (*volumes.PeerAccess, error) {
	if _, _, err := net.SplitHostPort(store.Addr); err != nil {
		return nil, fmt.Errorf("%.300q is not the address of an agent: %w", store.Addr, errs.Invalid)
	}
	location := store.Addr + api.BlobsAt + "/" + name.String()
	if s.deps.Machines == nil {
		return &volumes.PeerAccess{URL: "http://" + location}, nil
	}
	a := s.deps.Machines.Authority()
	if err := checkCertified(a, store); err != nil {
		return nil, err
	}
	machines := []string{store.Machine}
	var holders []string
	if worker.Addr != "" {
		if err := checkCertified(a, worker); err != nil {
			return nil, err
		}
		holders = []string{worker.Machine}
	}
	trust, err := a.Trust()
	if err != nil {
		return nil, err
	}
	signer, err := a.TokenKey()
	if err != nil {
		return nil, err
	}
	p := &volumes.PeerAccess{URL: "https://" + location, Roots: trust.Roots, Machines: machines}
	p.Ticket, err = token.SignTicket(signer, name.String(), machines, holders, time.Now().Add(api.TicketLifetime))
	return p, err
}

// checkCertified returns an errs.Unavailable if an agent has no certificate, or if its machine is revoked.
func checkCertified(a *authority.Authority, agent volumes.Endpoint) error {
	if agent.Machine == "" || a.Revoked(agent.Machine) {
		return fmt.Errorf("the agent at %s has no valid certificate of this cluster: %w", agent.Addr, errs.Unavailable)
	}
	return nil
}
