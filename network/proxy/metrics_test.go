package proxy

import (
	"maps"
	"net/http"
	"testing"
	"time"

	"mezzo/api/mezzo/sites"
	"mezzo/network/proxy/proxytest"
)

func TestTrafficSeries(t *testing.T) {
	var counted traffic
	counted.add(http.StatusOK, time.Millisecond)
	counted.add(http.StatusOK, 2500*time.Millisecond)
	counted.add(http.StatusBadGateway, time.Minute)
	site := shop
	site.Service = "store/web"
	codes := map[string]float64{}
	for _, s := range counted.series(site) {
		if l := s.Labels; l["team"] != "shop" || l["project"]+"/"+l["service"] != site.Service || s.Owner != site.Principal {
			t.Errorf("wrong labels or owner: %+v", s)
		}
		if s.Buckets == nil {
			codes[s.Labels["code"]] = s.Value
			continue
		}
		if got, want := [4]uint64{s.Buckets[1], s.Buckets[2.5], s.Buckets[30], s.Count}, [4]uint64{1, 2, 2, 3}; got != want || s.Value != 62.501 {
			t.Errorf("the histogram is %+v", s)
		}
	}
	if want := (map[string]float64{"200": 2, "500": 0, "502": 1, "503": 0}); !maps.Equal(codes, want) {
		t.Errorf("got the codes %v, want %v", codes, want)
	}
}

// TestTrafficFollowsLabels checks that no request is counted for two services or two teams, and that a new table alone resets nothing.
func TestTrafficFollowsLabels(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(says("hi")))
	requests := func(service, principal string) sites.Requests {
		site := shop
		site.Service, site.Principal = service, principal
		if counted := r.apply(order{Table: proxytest.Table(site)}).Traffic[shop.Name]; counted != nil {
			return counted.Requests
		}
		return nil
	}
	for _, next := range [][2]string{{"store/web", shop.Principal}, {"store/web", blog.Principal}} {
		requests("store/old", shop.Principal)
		r.want(r.visitor(shop, false).get("/"), "200 hi")
		if got := requests("store/old", shop.Principal); got[http.StatusOK] != 1 {
			t.Errorf("after one request, got %v", got)
		}
		if got := requests(next[0], next[1]); got != nil {
			t.Errorf("%v begins with %v", next, got)
		}
	}
}

func TestLatencyLeavesOutUpload(t *testing.T) {
	x := &exchange{cost: &charge{began: time.Now().Add(-24 * time.Hour)}}
	if got := x.latency(); got < 24*time.Hour {
		t.Errorf("without a body, got %v", got)
	}
	x.upload = &upload{body: http.NoBody, limit: time.Hour, stall: time.NewTimer(time.Hour)}
	ended := time.Now()
	_, _ = x.upload.Read(nil) // the body is empty
	if got := x.latency(); got > time.Since(ended) {
		t.Errorf("after an upload of a day, got %v", got)
	}
}
