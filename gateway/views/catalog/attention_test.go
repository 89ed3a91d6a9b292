package catalog

import (
	"testing"
	"time"

	"mezzo/api/mezzo/sites"
	api "mezzo/api/mezzo/views"
	"mezzo/internal/supervise"
)

// TestFailedComponents checks that a recent failure needs attention, and that no tenant sees its cause.
func TestFailedComponents(t *testing.T) {
	c := newCluster(1)
	c.pass(time.Second)
	o := ExternalState{Failures: []supervise.Failure{
		{Component: "services", Count: 2, Last: c.Catalog.now, Cause: "a secret"},
		{Component: "pods", Count: 1, Last: c.Catalog.now.Add(-2 * failureWindow)},
		{Component: "views"},
	}}
	got := c.Attention(admin(), &Query{}, o).Problems
	if len(got) != 1 || got[0].Detail != "a secret" || !got[0].Critical || got[0].Next == "" {
		t.Errorf("an admin sees %+v", got)
	}
	if got := c.Attention(tenant("eve"), &Query{}, o).Problems; len(got) > 0 {
		t.Errorf("a tenant sees %+v", got)
	}
}

// TestFailedCertificate checks that a healthy service needs attention if its site has no certificate, and that other teams don't see it.
func TestFailedCertificate(t *testing.T) {
	c := newCluster(1)
	c.pass(time.Second)
	site := sites.Site{Name: "shop.example", Certificate: sites.Certificate{State: sites.Failed, Problem: "no DNS record", Next: "add one"}}
	o := ExternalState{Services: []Service{{Ref: api.Ref{Name: "shop/web", Team: "shop"}, State: "healthy", Sites: []sites.Site{site}}}}
	got := c.Attention(admin(), &Query{}, o).Problems
	if len(got) != 1 || got[0].Title != "shop.example has no certificate" || got[0].Detail != "no DNS record" || !got[0].Critical {
		t.Errorf("an admin sees %+v", got)
	}
	if got := c.Attention(tenant("eve"), &Query{}, o).Problems; len(got) > 0 {
		t.Errorf("a tenant sees %+v", got)
	}
}
