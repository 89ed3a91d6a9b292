package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"mezzo/access/authority"
	"mezzo/internal/errs"
	"mezzo/master"
)

// probeTimeout is how long another master may take to answer whether it has a certificate.
const probeTimeout = 2 * time.Second

// errMustJoin ends the errors of a master whose cluster gets its authority from another master.
var errMustJoin = fmt.Errorf("start this master with the --join=… that it prints: %w", errs.Invalid)

// mayFound returns an error if a master that has no certificate and no join token must not make an
// authority. A second authority in a cluster would split it: its machines could not talk to each
// other. So only the first master of the list makes one, and only if no other has one.
func (s *secureConfig) mayFound(ctx context.Context, c *master.Config, r *replicaConfig, open bool) error {
	if _, err := os.Stat(identityDir(c.WorkDir, authority.Master)); !s.on || s.join != "" || err == nil {
		return nil
	}
	if r.masters == "" {
		if r.zk != "" && r.quorum != 1 {
			return fmt.Errorf("add --masters with the addresses of all masters: "+
				"the first of them makes the cluster's authority, and the others join it (docs/security.md). "+
				"To let in everybody, as Mesos does, add --insecure: %w", errs.Invalid)
		}
		return nil
	}
	all, own, err := peers(r.masters, c)
	if err != nil {
		return err
	}
	for _, other := range all {
		if other == own {
			continue
		}
		switch secure, answers := probe(ctx, other); {
		case secure:
			return fmt.Errorf("the cluster has an authority already: run `sudo mezzo token master` on %s, and %w", other, errMustJoin)
		case answers && !open:
			return fmt.Errorf("%s is open, so this master could not talk to it if it were closed: "+
				"start it with --insecure, too, or close all masters as docs/closing.md says: %w", other, errs.Invalid)
		}
	}
	if own != all[0] {
		return fmt.Errorf("only the first master of the list, %s, makes the cluster's authority: run `sudo mezzo token master` there, and %w",
			all[0], errMustJoin)
	}
	return nil
}

// probe asks whether a server uses TLS; answers is false if there is none.
func probe(ctx context.Context, addr string) (secure, answers bool) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	plain, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return false, false
	}
	defer plain.Close()
	c := tls.Client(plain, &tls.Config{InsecureSkipVerify: true}) // nothing secret is sent
	return c.HandshakeContext(ctx) == nil, true
}

// credentialsFile returns the file with the logins of a closed master whose operator names no other.
// It makes the file if there is none, so that logins can be added while the master runs.
func credentialsFile(workDir string) (string, error) {
	if err := os.MkdirAll(workDir, 0o711); err != nil {
		return "", fmt.Errorf("open work_dir: %w", err)
	}
	path := filepath.Join(workDir, "credentials.json")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, os.ErrExist) {
		return path, nil
	}
	if err == nil {
		_, err = io.WriteString(f, "{\"credentials\": [\n]}\n")
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		return "", fmt.Errorf("make the file for logins: %w", err)
	}
	return path, nil
}

// welcome prints how machines, people and frameworks get into the cluster that this master, at the
// address own, founded. masters is the list of all masters, if there is one.
// The journal of systemd gets no join tokens, because more users than root may read it.
func welcome(w io.Writer, c *master.Config, own, masters string, journal bool) error {
	agents, all := own, own+",HOST2:5050,HOST3:5050"
	if masters != "" {
		agents, all = masters, masters
	}
	var lines [2]string
	for i, kind := range []authority.Kind{authority.Agent, authority.Master} {
		token, err := joinToken(c.WorkDir, kind)
		if err != nil {
			return err
		}
		flag := []string{"--master=" + agents, "--masters=" + all}[i]
		lines[i] = fmt.Sprintf("mezzo %s %s --join=%s", kind, flag, token)
		if journal {
			lines[i] = fmt.Sprintf("run `sudo mezzo token %s --work_dir=%s`, which prints the command for the new machine", kind, c.WorkDir)
		}
	}
	_, err := fmt.Fprintf(w, `This is a new cluster. It lets in only machines that joined, and callers that log in.

Add an agent:
  %s
Add a master:
  %s
Use the cluster on this machine, where root needs no login:
  sudo mezzo ps
Let in a colleague or a framework: add a login to %s
  {"credentials": [{"principal": "ann", "secret": "…", "access": "operator"}]}
and log in on any machine:
  mezzo login --master=%s ann

docs/security.md has more. To let in everybody, as Mesos does, start with --insecure.
`, lines[0], lines[1], c.Guard.Credentials, own)
	return err
}
