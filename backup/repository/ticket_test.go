package repository

import (
	"errors"
	"slices"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/token"
	"mezzo/api/errs"
	"mezzo/api/mezzo/volumes"
)

type machines struct{ authority *authority.Authority }

func (m machines) Authority() *authority.Authority { return m.authority }

func TestTicketNamesItsHolder(t *testing.T) {
	site, a := newBackupSite(t), must(must(authority.New()).Revoke("revoked", time.Now()))
	s := New(Deps{Log: site.deps.Log, Ensemble: site.deps.Ensemble, Variable: "other", Machines: machines{a}})
	db := volumes.Repository{Volume: "db"}
	on := func(machine string) volumes.Endpoint {
		return volumes.Endpoint{Addr: "one-address:5051", Machine: machine}
	}
	ticket := must(s.Access(t.Context(), "shop", db, on("store"), on("worker"))).Peer.Ticket
	holders, err := token.CheckTicket(must(a.Trust()).TokenKeys, ticket, "volumes/shop/db", "store", time.Now())
	if err != nil || !slices.Equal(holders, []string{"worker"}) {
		t.Errorf("the ticket's holders are %q, %v; want the worker", holders, err)
	}
	for _, machine := range []string{"revoked", ""} {
		if _, err := s.Access(t.Context(), "shop", db, on("store"), on(machine)); !errors.Is(err, errs.Unavailable) {
			t.Errorf("a ticket for the machine %q: got %v, want errs.Unavailable", machine, err)
		}
	}
}
