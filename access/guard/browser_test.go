package guard_test

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"mezzo/access"
	"mezzo/access/channel"
	"mezzo/access/guard"
)

// ownerConn fakes a TCP connection from the user who has started `mezzo local`.
type ownerConn struct{ net.Conn }

func (ownerConn) RemoteAddr() net.Addr {
	return channel.LocalAddr(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 40000}, func() string { return "ann" })
}

// TestOwnerNeedsOwnHost checks that a script in the owner's browser gains nothing from DNS rebinding, whatever its User-Agent.
func TestOwnerNeedsOwnHost(t *testing.T) {
	cfg := guard.Config{Login: guard.Logins{Read: true}, Credentials: tempFile(t, "bob password"), Hosts: []string{"desk.example"}}
	g, err := guard.New(cfg, guard.Deps{Log: discardLogger(), Audit: discardLogger()})
	if err != nil {
		t.Fatal(err)
	}
	request := func(host string, c net.Conn) *http.Request {
		r := httptest.NewRequest(http.MethodGet, "http://"+host+":5050/state", nil)
		r.Header.Set("User-Agent", "script")
		return r.WithContext(channel.ConnContext(r.Context(), c))
	}
	read := access.Path{Area: access.Read}
	for _, host := range []string{"127.0.0.1", "[::1]", "localhost", "Desk.Example."} {
		if _, _, c := enter(g, request(host, ownerConn{}), read); c.User != "ann" {
			t.Errorf("%s: the caller is %+v, want the owner", host, c)
		}
	}
	for _, host := range []string{"other.example", "localhost.other.example", "127.0.0.1.other.example"} {
		if status, text, _ := enter(g, request(host, ownerConn{}), read); status != http.StatusUnauthorized ||
			!strings.Contains(text, "--allowed_hosts="+host) {
			t.Errorf("%s: got %d %s, want a refusal that names the setting", host, status, text)
		}
	}
	// The handler of /login asks for the user itself.
	if r := g.Enter(httptest.NewRecorder(), request("other.example", ownerConn{}), access.Path{Area: access.Public}); guard.User(r) != "" {
		t.Error("a public path trusts the owner under a foreign name")
	}
	withLogin := request("other.example", ownerConn{})
	withLogin.SetBasicAuth("bob", "password")
	if _, _, c := enter(g, withLogin, read); c.Principal != "bob" {
		t.Errorf("a client that logs in is %+v", c)
	}
	if _, _, c := enter(g, request("other.example", rootConn{}), read); c.User != "root" {
		t.Errorf("on the Unix socket, which no browser can use, the caller is %+v", c)
	}
}
