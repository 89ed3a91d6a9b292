package token

import (
	"crypto/ed25519"
	"testing"
	"time"

	"mezzo/access"
)

func TestTicketOpensOneRepository(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(nil)
	other, forger, _ := ed25519.GenerateKey(nil)
	keys, now := []ed25519.PublicKey{public}, time.Now()
	const name = "volumes/shop/db"
	ticket, _ := SignTicket(private, name, []string{"m1"}, nil, now.Add(time.Hour))
	forged, _ := SignTicket(forger, name, []string{"m1"}, nil, now.Add(time.Hour))
	admin, _ := Sign(private, access.Caller{Principal: "root", Level: access.Admin}, "m1", now.Add(time.Hour))
	if _, err := CheckTicket([]ed25519.PublicKey{other, public}, ticket, name, "m1", now); err != nil {
		t.Error(err)
	}
	_, asLogin := Check(keys, ticket, func(string) bool { return true }, now)
	check := func(text, repository, machine string, now time.Time) error {
		_, err := CheckTicket(keys, text, repository, machine, now)
		return err
	}
	for what, err := range map[string]error{
		"another repository":  check(ticket, "volumes/shop/db2", "m1", now),
		"another machine":     check(ticket, name, "m2", now),
		"an expired ticket":   check(ticket, name, "m1", now.Add(2*time.Hour)),
		"another signer":      check(forged, name, "m1", now),
		"an admin's token":    check(admin, name, "m1", now),
		"a container's token": check(ContainerKey(public).MustSign(access.Container{ID: "c"}), name, "m1", now),
		"no ticket":           check("", name, "m1", now),
		"a ticket as a login": asLogin,
	} {
		if err == nil {
			t.Errorf("%s is accepted", what)
		}
	}
}
