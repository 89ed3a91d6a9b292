package channel_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/api/errs"
)

// serve starts a server and returns its address. Each response states the request's HTTP version,
// whether the connection is encrypted, and the machine ID in the client's certificate.
func serve(t *testing.T, cfg channel.Config) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	protocols := &http.Protocols{}
	protocols.SetHTTP1(true)
	// The channel.Listener terminates TLS, so http.Server sees only unencrypted HTTP/2.
	protocols.SetUnencryptedHTTP2(true)
	s := &http.Server{
		Protocols:   protocols,
		ConnContext: channel.ConnContext,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			a := channel.From(r.Context())
			fmt.Fprintf(w, "%s encrypted=%v machine=%q", r.Proto, a.Encrypted, a.Machine.ID)
		}),
	}
	done := make(chan error, 1)
	go func() { done <- s.Serve(channel.NewListener(l, cfg, slog.New(slog.DiscardHandler))) }()
	t.Cleanup(func() { s.Close(); <-done })
	return l.Addr().String()
}

// TestTLSAndPlaintext checks that one port serves both TLS and plaintext, identifies machines by their
// certificates, and accepts plaintext only from this machine or an allowed network.
func TestTLSAndPlaintext(t *testing.T) {
	ca, err := authority.New()
	if err != nil {
		t.Fatal(err)
	}
	trust, err := ca.Trust()
	if err != nil {
		t.Fatal(err)
	}
	newIdentity := func(k authority.Kind, id string) func() *authority.Identity {
		key, request, err := authority.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		certificate, err := ca.Sign(authority.Machine{Kind: k, ID: id},
			authority.Request{PublicKey: request, Names: []string{"127.0.0.1"}}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		i, err := authority.NewIdentity(append(certificate, ca.Root()...), key, trust)
		if err != nil {
			t.Fatal(err)
		}
		return func() *authority.Identity { return i }
	}
	serverTLS := authority.Server(newIdentity(authority.Master, "m1"))
	asAgent := authority.Client(newIdentity(authority.Agent, "a1"), authority.Master)
	tlsServer := serve(t, channel.Config{TLS: serverTLS})
	mixed := serve(t, channel.Config{TLS: serverTLS, Plain: channel.Networks{netip.MustParsePrefix("127.0.0.2/32")}})
	plainOnly := serve(t, channel.Config{})
	for _, row := range []struct {
		name   string
		url    string
		client *tls.Config
		http2  bool
		want   string // substring of the response
	}{
		{"an agent", "https://" + tlsServer, asAgent, false, `HTTP/1.1 encrypted=true machine="a1"`},
		{"an agent by HTTP/2", "https://" + tlsServer, asAgent, true, `HTTP/2.0 encrypted=true machine="a1"`},
		{"TLS without a certificate", "https://" + tlsServer, &tls.Config{InsecureSkipVerify: true}, false, `encrypted=true machine=""`},
		{"remote plaintext", "http://" + tlsServer, nil, false, "--allow_plaintext"}, // refused, with a hint at this flag
		{"plaintext from this machine", "http://" + tlsServer, nil, false, `encrypted=false`},
		{"plaintext from an allowed network", "http://" + mixed, nil, false, `HTTP/1.1 encrypted=false machine=""`},
		{"server without TLS", "http://" + plainOnly, nil, false, `encrypted=false machine=""`},
	} {
		// A client counts as local only if it has the server's own IP address, 127.0.0.1. So all
		// rows except the one for this machine dial from 127.0.0.2 to appear remote.
		dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
		if strings.Contains(row.name, "this machine") {
			dialer.LocalAddr = nil
		}
		transport := &http.Transport{TLSClientConfig: row.client, ForceAttemptHTTP2: row.http2, DialContext: dialer.DialContext}
		resp, err := (&http.Client{Transport: transport}).Get(row.url)
		if err != nil {
			t.Errorf("%s: %v", row.name, err)
			continue
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		transport.CloseIdleConnections()
		if err != nil || !strings.Contains(string(body), row.want) {
			t.Errorf("%s: %s, %v, want %s", row.name, body, err, row.want)
		}
	}
}

// TestNetworks checks that ParseNetworks accepts addresses and CIDR ranges, and that Has matches
// IPv4, IPv6 and IPv4-mapped addresses.
func TestNetworks(t *testing.T) {
	n, err := channel.ParseNetworks("127.0.0.1, 10.1.2.3/8,fd00::/8")
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{
		"127.0.0.1": true, "127.0.0.2": false, "10.200.0.1": true, "11.0.0.1": false, "::ffff:10.0.0.1": true, "fd12::1": true, "::1": false,
	} {
		if got := n.Has(netip.MustParseAddr(text)); got != want {
			t.Errorf("Has(%s) = %v, want %v", text, got, want)
		}
	}
	if _, err := channel.ParseNetworks("10.0.0.0/40"); !errors.Is(err, errs.Invalid) {
		t.Errorf("ParseNetworks with an oversized prefix: got %v, want errs.Invalid", err)
	}
}
