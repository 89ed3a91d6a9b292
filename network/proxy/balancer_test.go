package proxy

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"

	"mezzo/api/wire/ingress"
	"mezzo/internal/testenv"
	"mezzo/network/proxy/proxytest"
	"mezzo/network/proxy/trust"
)

func trusting(setting string) func(*server) {
	return func(s *server) { s.apply(order{Trusted: new(must(trust.Parse(setting)))}) }
}

// The values of ask's sni that are no names.
const plainHTTP, noSNI = "plain", ""

// ask sends first, and then a request, in plain HTTP or after a handshake that accepts any certificate.
func (r *rig) ask(first, sni, request string) string {
	c := must(net.Dial("tcp", map[bool]string{true: r.plain, false: r.secure}[sni == plainHTTP]))
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(testenv.Timeout))
	if sni == plainHTTP {
		request = strings.ReplaceAll(request, "\n", "\r\n")
		must(io.WriteString(c, first+request)) // in one packet
		request = ""
	} else {
		must(io.WriteString(c, first))
		c = tls.Client(c, &tls.Config{ServerName: sni, InsecureSkipVerify: true})
	}
	response, err := send(c, request)
	if err != nil {
		return "closed"
	}
	return summary(response, nil)
}

func version2(source string, fields ...proxyproto.TLV) string {
	address := must(net.ResolveTCPAddr("tcp", source))
	header := proxyproto.HeaderProxyFromAddrs(2, address, address)
	must(0, header.SetTLVs(fields))
	return string(must(header.Format()))
}

func TestBehindBalancer(t *testing.T) {
	const (
		nobody, protocol, headers = "headers:10.0.0.1", "proxy_protocol:127.0.0.0/8", "headers:127.0.0.1"

		version1, local = "PROXY TCP4 198.51.100.7 10.0.0.2 4000 443\r\n", "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00"
		get             = "GET / HTTP/1.1\nHost: shop.test\n\n"
		forwarded       = "GET / HTTP/1.1\nHost: shop.test\nX-Forwarded-For: 6.6.6.6, 192.0.2.1\nX-Forwarded-Proto: https\n\n"
		check           = "GET " + healthPath + " HTTP/1.0\n\n"
		challenge       = "GET " + challengePath + "a HTTP/1.1\nHost: new.test\n\n"
		redirect        = "308 https://shop.test/308 Permanent Redirect"
	)
	endedTLS := proxyproto.TLV{Type: proxyproto.PP2_TYPE_SSL, Value: []byte{1, 0, 0, 0, 0}}
	for name, c := range map[string]struct{ setting, first, sni, request, want string }{
		"a stranger's headers":      {nobody, "", shop.Name, forwarded, "200 127.0.0.1 https"},
		"a stranger's scheme":       {nobody, "", plainHTTP, forwarded, redirect},
		"a stranger's PROXY header": {nobody, version1, shop.Name, get, "closed"},
		"a stranger without SNI":    {nobody, "", noSNI, get, "421 421 Misdirected Request"},
		"a check":                   {nobody, "", plainHTTP, check, "200 200 OK"},
		"a check without SNI":       {nobody, "", noSNI, check, "200 200 OK"},

		"version 1":                          {protocol, version1, shop.Name, get, "200 198.51.100.7 https"},
		"version 2":                          {protocol, version2("[2001:db8::1]:1"), shop.Name, get, "200 2001:db8::1 https"},
		"the PROXY protocol is required":     {protocol, "", shop.Name, get, "closed"},
		"it is required on port 80":          {protocol, "", plainHTTP, get, "closed"},
		"a second PROXY header":              {protocol, version1 + version1, shop.Name, get, "closed"},
		"headers behind the PROXY protocol":  {protocol, version1, shop.Name, forwarded, "200 198.51.100.7 https"},
		"a scheme behind the PROXY protocol": {protocol, version1, plainHTTP, forwarded, redirect},
		"headers with the balancer's own":    {protocol, local, shop.Name, forwarded, "200 127.0.0.1 https"},
		"another site than the handshake's":  {protocol, version1, blog.Name, get, "421 421 Misdirected Request"},
		"the balancer's own check":           {protocol, local, "agent.example", check, "200 200 OK"},
		"TLS ends at a TCP balancer":         {protocol, version2("192.0.2.9:1", endedTLS), plainHTTP, get, "200 192.0.2.9 https"},
		"that balancer encrypts again":       {protocol, version1, noSNI, get, "200 198.51.100.7 https"},
		"a CDN before the balancer":          {protocol + ",headers:198.51.100.7", version1, shop.Name, forwarded, "200 192.0.2.1 https"},

		"headers":                     {headers, "", shop.Name, forwarded, "200 192.0.2.1 https"},
		"a PROXY header with headers": {headers, version1, shop.Name, get, "closed"},
		"TLS ends in front":           {headers, "", plainHTTP, forwarded, "200 192.0.2.1 https"},
		"HTTP in front":               {headers, "", shop.Name, strings.Replace(forwarded, "https", "http", 1), redirect},
		"one connection for all":      {headers, "", blog.Name, forwarded, "200 192.0.2.1 https"},
		"the first challenge":         {headers, "", "new.test", challenge, "200 a.thumb"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, trusting(c.setting))
			r.apply(order{Table: proxytest.Table(shop, blog, ingress.Site{Name: "new.test"})})
			r.route(shop, r.backend(func(w http.ResponseWriter, r *http.Request) {
				fmt.Fprint(w, r.Header.Get("X-Forwarded-For"), " ", r.Header.Get("X-Forwarded-Proto"))
			}))
			r.want(r.ask(c.first, c.sni, c.request), c.want)
		})
	}
}

func TestMissingProxyHeaderIsReported(t *testing.T) {
	r := newRig(t, trusting("proxy_protocol:127.0.0.1"))
	silent := r.dial(ingress.Site{}) // it must not delay the next connection
	defer silent.Close()
	r.want(r.ask("", plainHTTP, "GET / HTTP/1.0\n\n"), "closed")
	if got := r.apply(order{}).Notices; len(got) != 1 || !strings.Contains(got[0].Why, "PROXY protocol") {
		t.Errorf("got %v", got)
	}
}
