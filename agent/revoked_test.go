package agent

import (
	"crypto/ed25519"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/token"
	"mezzo/agent/volume/blobstore"
	"mezzo/api/mezzo/repository"
)

// afterFirstPiece calls a function once a transfer has begun. It is the body of a request, or the writer of an answer.
type afterFirstPiece struct {
	*httptest.ResponseRecorder
	body io.Reader
	do   func()
}

func (a afterFirstPiece) Read(p []byte) (int, error) {
	defer a.do()
	return a.body.Read(p)
}

func (a afterFirstPiece) Write(p []byte) (int, error) {
	defer a.do()
	return a.ResponseRecorder.Write(p)
}

// TestRevokedAgentLosesItsTickets plays a stolen agent that has kept the ticket of a step, and has transfers in progress.
func TestRevokedAgentLosesItsTickets(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	a, err := authority.New()
	check(err)
	key, request, err := authority.NewKey()
	check(err)
	certificate, err := a.Sign(authority.Machine{Kind: authority.Agent, ID: "store"}, authority.Request{PublicKey: request}, time.Now())
	check(err)
	trust, err := a.Trust()
	check(err)
	signer, err := a.TokenKey()
	check(err)
	var identity *authority.Identity
	setRevoked := func(ids ...string) {
		trust.Revoked = ids
		identity, err = authority.NewIdentity(certificate, key, trust)
		check(err)
	}
	setRevoked()
	d := Deps{
		Log: slog.New(slog.DiscardHandler), Identity: func() *authority.Identity { return identity },
		TokenKeys: func() []ed25519.PublicKey { return trust.TokenKeys },
	}
	g, err := newGuard(Config{}, d, nil, nil)
	check(err)
	server := blobServer(&diskWatch{blobs: blobstore.New(blobstore.Config{Dir: t.TempDir()})}, d, g)
	send := func(holder, method, query, body string, meanwhile func()) *httptest.ResponseRecorder {
		ticket, err := token.SignTicket(signer, "volumes/shop/db", []string{"store"}, strings.Fields(holder), time.Now().Add(time.Hour))
		check(err)
		stream := afterFirstPiece{httptest.NewRecorder(), strings.NewReader(body), meanwhile}
		r := httptest.NewRequest(method, repository.BlobsAt+"/volumes/shop/db?"+query, stream)
		r.Header.Set(repository.TicketHeader, ticket)
		server.ServeHTTP(stream, r)
		return stream.ResponseRecorder
	}
	rows, nothing, revoke := strings.Repeat("row ", 50_000), func() {}, func() { setRevoked("thief") }
	if w := send("thief", http.MethodPut, "blob=p1", rows, nothing); w.Code != http.StatusOK {
		t.Fatalf("before the revocation: %d %s", w.Code, w.Body)
	}

	if w := send("thief", http.MethodGet, "blob=p1", "", revoke); w.Body.Len() == len(rows) {
		t.Error("a download has outlasted the revocation")
	}
	setRevoked()
	if w := send("thief", http.MethodPut, "blob=p1", "garbage", revoke); w.Code != http.StatusForbidden {
		t.Errorf("an upload has outlasted the revocation: %d %s", w.Code, w.Body)
	}
	for _, call := range []string{"GET prefix=", "GET blob=p1", "PUT blob=p2", "DELETE blob=p1", "DELETE all=true"} {
		method, query, _ := strings.Cut(call, " ")
		if w := send("thief", method, query, "", nothing); w.Code != http.StatusForbidden {
			t.Errorf("%s after the revocation: %d", call, w.Code)
		}
	}
	for _, holder := range []string{"honest", "" /* a ticket of the leader */} {
		if w := send(holder, http.MethodGet, "blob=p1", "", nothing); w.Body.String() != rows {
			t.Errorf("the holder %q gets %d %.100q", holder, w.Code, w.Body)
		}
	}
}
