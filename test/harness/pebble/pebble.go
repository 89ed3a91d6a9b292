// Package pebble starts Pebble, the ACME server that Let's Encrypt provides for tests, with a name server that the test controls.
// Pebble really validates its challenges. In a test of package netns, call Start inside netns.Run:
//
//	p := pebble.Start(t, pebble.Options{IP: netns.ObserverIP, DNSPort: 53})
//	c := netns.StartCluster(n, netns.Options{MasterFlags: p.Flags()})
//	p.SetRecords("shop.example.com", c.Agents[0].IP)
//
// The masters check a name with their machine's resolver. To let that check pass, name the same server in their /etc/resolv.conf.
package pebble

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"mezzo/internal/testenv"
)

// OrderPath is the path of the request that creates an order. The paths of its later steps begin with the other constants.
const OrderPath, ChallengePath, FinalizePath, CertificatePath = "/order-plz", "/chalZ/", "/finalize-order/", "/certZ/"

// Options describe a Server. The zero value suits a test on the machine's own network, apart from HTTPPort.
type Options struct {
	IP       string        // on which the ACME server and the name server listen; default: 127.0.0.1
	DNSPort  int           // default: any free port
	HTTPPort int           // to which Pebble connects for a challenge; default: 80
	Lifetime time.Duration // of the certificates, in whole seconds; default: 90 days
	Binding  string        // the external account binding that Pebble requires, as "KEY_ID:HMAC_KEY"; default: none
}

// Server is an ACME server that runs until its test ends. It is safe for concurrent use.
type Server struct {
	URL     string // of the directory
	CAFile  string // has the root for the connection to URL
	DNS     string // "IP:PORT" of the name server
	RootPEM string // the root of the certificates that it issues

	records sync.Map // the addresses of each name, as []string
	orders  atomic.Int32
	filter  atomic.Pointer[func(http.ResponseWriter, *http.Request) bool]
}

// Flags returns the flags with which a master uses s.
func (s *Server) Flags() []string { return []string{"--acme_server=" + s.URL, "--acme_ca=" + s.CAFile} }

// Roots returns a pool with s.RootPEM.
func (s *Server) Roots() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM([]byte(s.RootPEM))
	return pool
}

// SetRecords replaces the A and AAAA records of a name. Without addresses, the name does not exist.
func (s *Server) SetRecords(host string, ips ...string) { s.records.Store(host, ips) }

// Records returns the addresses of a name, which may end with a dot.
func (s *Server) Records(host string) []string {
	value, _ := s.records.Load(strings.ToLower(strings.TrimSuffix(host, ".")))
	ips, _ := value.([]string)
	return ips
}

// Orders returns the number of requests for a new order, including those that a filter has answered.
func (s *Server) Orders() int { return int(s.orders.Load()) }

// SetFilter lets f see each request before Pebble does. f returns true if it has answered the request itself. nil removes the filter.
func (s *Server) SetFilter(f func(http.ResponseWriter, *http.Request) (answered bool)) {
	s.filter.Store(&f)
}

// Start starts a Server. It skips the test if Pebble is not installed.
func Start(t testing.TB, o Options) *Server {
	t.Helper()
	testenv.NeedProgram(t, "pebble")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, ip := t.TempDir(), cmp.Or(o.IP, "127.0.0.1")
	write := func(name string, text []byte) string {
		check(os.WriteFile(filepath.Join(dir, name), text, 0o644))
		return filepath.Join(dir, name)
	}
	cert, key, err := selfSigned(ip)
	check(err)
	s := &Server{CAFile: write("cert.pem", cert)}
	s.SetFilter(nil)

	conn, err := net.ListenPacket("udp", net.JoinHostPort(ip, strconv.Itoa(o.DNSPort)))
	check(err)
	t.Cleanup(func() { conn.Close() })
	s.DNS = conn.LocalAddr().String()
	go func() { _ = dns.ActivateAndServe(nil, conn, dns.HandlerFunc(s.resolve)) }() // it ends with conn

	api, management := testenv.FreeAddr(), testenv.FreeAddr()
	bindings := map[string]string{}
	if id, secret, ok := strings.Cut(o.Binding, ":"); ok {
		bindings[id] = secret
	}
	config, err := json.Marshal(map[string]any{"pebble": map[string]any{
		"listenAddress": api, "managementListenAddress": management, "certificate": s.CAFile, "privateKey": write("key.pem", key),
		"httpPort": cmp.Or(o.HTTPPort, 80), "tlsPort": 443, "certificateValidityPeriod": int(cmp.Or(o.Lifetime, 90*24*time.Hour).Seconds()),
		"externalAccountBindingRequired": o.Binding != "", "externalAccountMACKeys": bindings,
	}})
	check(err)
	var output testenv.Output
	cmd := exec.Command("pebble", "-config", write("config.json", config), "-dnsserver", s.DNS)
	// Rejected nonces would be counted as orders, and reused authorizations would skip challenges at random.
	cmd.Env = []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0"}
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &output, &output, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var ended atomic.Bool
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig comes when the parent thread ends, and package netns ends threads
		started <- cmd.Start()
		_ = cmd.Wait()
		ended.Store(true)
	}()
	check(<-started)
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		if t.Failed() {
			t.Logf("the log of Pebble:\n%s", &output)
		}
	})

	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(cert)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: trusted}}
	get := func(url string) string {
		resp, err := (&http.Client{Transport: transport}).Get(url)
		if err != nil {
			return ""
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return string(body)
	}
	testenv.Until(t, "Pebble answers", func() bool {
		if ended.Load() {
			t.Fatal("Pebble has ended")
		}
		s.RootPEM = get("https://" + management + "/roots/0")
		return s.RootPEM != "" && get("https://"+api+"/dir") != ""
	})

	pair, err := tls.X509KeyPair(cert, key)
	check(err)
	l, err := tls.Listen("tcp", net.JoinHostPort(ip, "0"), &tls.Config{Certificates: []tls.Certificate{pair}})
	check(err)
	s.URL = "https://" + l.Addr().String() + "/dir"
	quiet := log.New(io.Discard, "", 0)
	proxy := &httputil.ReverseProxy{Transport: transport, ErrorLog: quiet, Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "https", api
	}}
	front := &http.Server{ErrorLog: quiet, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == OrderPath {
			s.orders.Add(1)
		}
		if filter := *s.filter.Load(); filter == nil || !filter(w, r) {
			proxy.ServeHTTP(w, r)
		}
	})}
	go func() { _ = front.Serve(l) }()
	t.Cleanup(func() { front.Close() })
	return s
}

func (s *Server) resolve(w dns.ResponseWriter, query *dns.Msg) {
	reply, q := new(dns.Msg).SetReply(query), query.Question[0]
	reply.RecursionAvailable = true
	ips, header := s.Records(q.Name), dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: dns.ClassINET}
	if len(ips) == 0 {
		reply.Rcode = dns.RcodeNameError
	}
	for _, text := range ips {
		if ip := net.ParseIP(text); q.Qtype == dns.TypeA && ip.To4() != nil {
			reply.Answer = append(reply.Answer, &dns.A{Hdr: header, A: ip})
		} else if q.Qtype == dns.TypeAAAA && ip.To4() == nil {
			reply.Answer = append(reply.Answer, &dns.AAAA{Hdr: header, AAAA: ip})
		}
	}
	_ = w.WriteMsg(reply) // the client asks again
}

// selfSigned returns a certificate for an address and 127.0.0.1, and its key, in PEM.
func selfSigned(ip string) (certPEM, keyPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		IPAddresses: []net.IP{net.ParseIP(ip), net.IPv4(127, 0, 0, 1)}, NotBefore: time.Now(), NotAfter: time.Now().Add(24 * time.Hour),
	}
	template.Subject.CommonName = "pebble"
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), err
}
