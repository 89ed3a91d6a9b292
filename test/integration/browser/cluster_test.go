package browser

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/access/openid/openidtest"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// description is what the specs know about the cluster. specs/fixtures.ts has the same type.
type description struct {
	Bin     string            `json:"bin"`
	Dir     string            `json:"dir"`     // has the home directory of each user, whose commands are logged in
	Secrets map[string]string `json:"secrets"` // by principal
	Masters []string          `json:"masters"` // "ip:port"
	Proxy   string            `json:"proxy"`   // the page's address behind a proxy, with a subpath
	Control string            `json:"control"` // the address of cluster.control
}

// cluster has three masters, two agents, an admin, two tenants and a viewer.
type cluster struct {
	*netns.Cluster
	description description
	faults      chan func() // for the test's goroutine to call
}

// shop has the services and the job that the specs only look at.
const shop = `name: shop
services:
  web:
    image: upload://busybox
    command: sh -c 'echo "web is ready"; exec sleep 9999'
    network_mode: none
    volumes: ["data:/data"]
  report:
    image: upload://busybox
    command: echo done
    network_mode: none
    x-mezzo: {schedule: "0 3 1 1 *"}
volumes:
  data:
`

// favorDaemon keeps a busy Chromium from starving a master, which would lose its lease.
const favorDaemon = `renice -n -10 -p $(ls /proc/$(pgrep --oldest --full ' master ')/task) || true`

func startCluster(t *testing.T, n *netns.Network) *cluster {
	provider := openidtest.Start(t)
	c := &cluster{faults: make(chan func())}
	c.Cluster = netns.StartCluster(n, netns.Options{Masters: *masters, Agents: 2, MasterFlags: []string{
		"--oidc_issuer=" + provider.URL, "--oidc_client_id=" + openidtest.ClientID, "--oidc_access=dev=viewer",
	}})
	issuer, err := url.Parse(provider.URL)
	check(t, err)
	for _, m := range c.Masters {
		m.Sh(favorDaemon)
		l := m.Listen(issuer.Host) // masters use a provider without TLS only on their own machine
		go func() { _ = http.Serve(l, httputil.NewSingleHostReverseProxy(issuer)) }()
	}
	c.description = description{
		Bin: native.Binary(t), Dir: n.Dir, Secrets: map[string]string{netns.Principal: c.Secret}, Masters: strings.Split(c.MasterList, ","),
		Proxy: serve(t, http.StripPrefix("/ops/mezzo", c.proxy())) + "/ops/mezzo/", Control: serve(t, c.control()),
	}
	check(t, os.Symlink("client", filepath.Join(n.Dir, "home", netns.Principal)))
	n.Busybox()
	n.Write("shop.yaml", shop)
	ann, bob := c.AddTeam(c.Client, "ann"), c.AddTeam(c.Client, "bob")
	for _, user := range []netns.Shell{ann, bob, c.AddUser(c.Client, "vic", "--access=viewer", "--no-team")} {
		c.description.Secrets[user.Name] = user.Secret
	}
	bob.Succeeds("mezzo image push busybox.tar")
	ann.Succeeds("mezzo image push busybox.tar && mezzo up -f shop.yaml")
	return c
}

func serve(t *testing.T, h http.Handler) (url string) {
	s := httptest.NewServer(h)
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return s.URL
}

// proxy is a load balancer that gives each request to another master, so no spec can depend on the state of one.
func (c *cluster) proxy() http.Handler {
	turns := make(chan *netns.Host, len(c.Masters))
	for _, m := range c.Masters {
		turns <- m
	}
	return &httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			m := <-turns
			turns <- m
			p.SetURL(&url.URL{Scheme: "https", Host: m.IP + ":5050"})
			p.SetXForwarded()
		},
		Transport: &http.Transport{TLSClientConfig: c.TLS}, ErrorLog: log.New(io.Discard, "", 0),
	}
}

// control lets the specs inject faults. Each request returns the address of the leader afterwards.
func (c *cluster) control() http.Handler {
	var killed *netns.Host
	mux := http.NewServeMux()
	faults := map[string]func(){
		"/leader": func() {},
		"/kill-leader": func() {
			killed = c.Leader()
			killed.Kill()
		},
		"/heal": func() {
			c.Heal()
			if killed != nil {
				killed.Start()
				c.Until("the master is back", func() bool { return c.SpawnMezzo("admin", "replog", "status").Wait() == 0 })
			}
			killed = nil
			c.Until("all agents are active", func() bool { return c.Active(c.Agents...) })
		},
	}
	for _, a := range c.Agents {
		faults["/isolate-"+a.Name] = func() { c.Isolate(a) }
	}
	for path, fault := range faults {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			leader := make(chan string, 1)
			select {
			case c.faults <- func() { fault(); leader <- c.Leader().IP + ":5050" }:
			case <-r.Context().Done():
			}
			select {
			case addr := <-leader:
				fmt.Fprint(w, addr)
			case <-r.Context().Done():
			}
		})
	}
	return mux
}
