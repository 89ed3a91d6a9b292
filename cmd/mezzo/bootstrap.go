package main

// This file handles the first start of a closed cluster, which requires certificates and logins
// (see openConfig). One master bootstraps the cluster by creating its certificate authority. All
// other machines join and have their certificates signed by that authority.

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"os"

	"mezzo/access/authority"
	"mezzo/api/errs"
	"mezzo/internal/liveness"
	"mezzo/master"
)

// probeTimeout limits how long probeTLS waits for another master.
const probeTimeout = liveness.Suspect

// errMustJoin means that this master must join through another master instead of creating an
// authority. Its text is worded to complete the message that wraps it.
var errMustJoin = fmt.Errorf("start this master with the --join=… that it prints: %w", errs.Invalid)

// checkMayCreateAuthority returns an error if this master is about to create a certificate authority
// but must not. It returns nil if the master does not use TLS, or already has a certificate or a
// join token. insecure is true if the master runs with --insecure.
//
// A second authority would split the cluster into machines that don't trust each other. Therefore
// only the first master in --masters creates one, and only if no other master already serves TLS.
// If either condition fails, the error wraps errMustJoin.
func (s *secureConfig) checkMayCreateAuthority(ctx context.Context, c *master.Config, r *replicaConfig, insecure bool) error {
	// If the identity directory exists, the master has a certificate.
	if _, err := os.Stat(identityDir(c.WorkDir, authority.Master)); !s.enabled || s.joinToken != "" || err == nil {
		return nil
	}
	if !r.mayCreate {
		return fmt.Errorf("%s has no certificate, and --create_authority is off. If the cluster has other masters, run "+
			"`sudo mezzo token master` on one of them, and here the command that it prints. If not, restore a backup: %w", c.WorkDir, errs.Invalid)
	}
	if r.masters == "" {
		if r.zk != "" && r.quorum != 1 { // several masters, but no list that determines the first
			return fmt.Errorf("add --masters with the addresses of all masters: "+
				"the first of them creates the cluster's certificate authority, and the others join it (docs/operation/replog.md). "+
				"To allow anyone access, as Mesos does, add --insecure: %w", errs.Invalid)
		}
		return nil // this is the only master
	}
	addrs, ownAddr, err := parseMasters(r.masters, c)
	if err != nil {
		return err
	}
	for _, other := range addrs {
		if other == ownAddr {
			continue
		}
		switch usesTLS, reachable := probeTLS(ctx, other); {
		case usesTLS:
			return fmt.Errorf("the cluster already has a certificate authority: run `sudo mezzo token master` on %s, and %w", other, errMustJoin)
		case reachable && !insecure:
			return fmt.Errorf("master %s runs without TLS, which this master requires: "+
				"start this master with --insecure, too, or secure all masters as docs/operation/securing.md says: %w", other, errs.Invalid)
		}
	}
	if ownAddr != addrs[0] {
		return fmt.Errorf("only the first master in the list, %s, creates the cluster's certificate authority: "+
			"run `sudo mezzo token master` there, and %w",
			addrs[0], errMustJoin)
	}
	return nil
}

// probeTLS reports whether the server at addr completes a TLS handshake, and whether it accepts a
// TCP connection at all.
func probeTLS(ctx context.Context, addr string) (usesTLS, reachable bool) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	plain, err := liveness.Dial(ctx, "tcp", addr)
	if err != nil {
		return false, false
	}
	defer plain.Close()
	c := tls.Client(plain, &tls.Config{InsecureSkipVerify: true}) // nothing secret is sent
	return c.HandshakeContext(ctx) == nil, true
}

// printWelcome prints how to add machines, users and frameworks to a new cluster. ownAddr is
// this master's address, and masters is the value of --masters, which may be empty.
//
// toJournal is true if the output goes to the systemd journal. The join tokens are then omitted,
// because users other than root may be able to read the journal.
func printWelcome(w io.Writer, c *master.Config, ownAddr, masters string, toJournal bool) error {
	addrsForAgents, addrsForMasters := ownAddr, ownAddr+",HOST2:5050,HOST3:5050"
	if masters != "" {
		addrsForAgents, addrsForMasters = masters, masters
	}
	var lines [2]string // how to add an agent, and a master
	for i, kind := range []authority.Kind{authority.Agent, authority.Master} {
		token, err := joinToken(c.WorkDir, kind, authority.TokenLife)
		if err != nil {
			return err
		}
		flag := "--master=" + addrsForAgents
		if kind == authority.Master {
			flag = "--masters=" + addrsForMasters
		}
		lines[i] = fmt.Sprintf("mezzo %s %s --join=%s", kind, flag, token)
		if toJournal {
			lines[i] = fmt.Sprintf("run `sudo mezzo token %s --work-dir=%s`, which prints the command for the new machine", kind, c.WorkDir)
		}
	}
	_, err := fmt.Fprintf(w, `This is a new cluster. It accepts only machines that joined, and callers that log in.

Add an agent:
  %s
Add a master:
  %s
A join token expires after 24 hours. For a new one, run: sudo mezzo token
Use the cluster on this machine, where root needs no account:
  sudo mezzo ps
Add an account for a colleague, who then logs in on any machine with the secret that this prints:
  sudo mezzo user add ann
  mezzo login --master=%s ann
Add an account for a framework, and allow it more than its access level does:
  sudo mezzo user add spark --access framework
  sudo mezzo acl allow spark use_host files network

docs/operation/security.md has more. To allow anyone access, as Mesos does, start with --insecure.
`, lines[0], lines[1], ownAddr)
	return err
}
