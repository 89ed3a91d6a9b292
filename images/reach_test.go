package images_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/wire/reach"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
	"mezzo/images/imagetest"
	"mezzo/internal/liveness"
)

func TestPullReachesNoTask(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		http.NotFound(w, r)
	})
	listener, err := liveness.Listen(context.Background(), "127.64.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	task := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	task.Start()
	defer task.Close()
	reg := imagetest.NewRegistry(t)
	pushRandom(t, reg, "app:1", task.URL+"/layer")
	redirect := front{"", always, func(w http.ResponseWriter, r *http.Request, _ []byte) {
		http.Redirect(w, r, task.URL, http.StatusFound)
	}}
	store, err := images.New(images.Config{}, images.Deps{
		Client: daemontest.Start(t).Client(), Log: daemontest.Log(t),
		ClusterRange: func() netip.Prefix { return netip.MustParsePrefix("127.64.0.0/10") },
	})
	if err != nil {
		t.Fatal(err)
	}
	ways := map[string]string{"name": listener.Addr().String(), "redirect": redirect.start(t, reg)}
	for way, host := range ways {
		_, err := store.Ensure(t.Context(), host+"/app:1", images.IfAbsent, nobody, nil)
		if n := requests.Swap(0); n > 0 || err == nil || !strings.Contains(errs.Text(err), "cluster network") {
			t.Errorf("%s: the task got %d requests, and the pull ended with %v", way, n, err)
		}
	}
	if _, err := store.Ensure(t.Context(), reg.Host+"/app:1", images.IfAbsent, nobody, nil); requests.Load() > 0 || err != nil {
		t.Errorf("the URL of a layer got %d requests, and the pull ended with %v", requests.Load(), err)
	}
}

// TestRegistryReadsNoLocalServer lets a tenant's registry send the agent to a server of the agent's machine.
func TestRegistryReadsNoLocalServer(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	local := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		_, _ = w.Write([]byte(`{"token": "a secret of the machine"}`))
	}))
	defer local.Close()
	port := netip.MustParseAddrPort(local.Listener.Addr().String()).Port()
	reg := imagetest.NewRegistry(t)
	store := newStore(t, daemontest.Start(t).Client(), images.Config{})
	for way, trick := range map[string]fault{
		"redirect": func(w http.ResponseWriter, r *http.Request, _ []byte) {
			http.Redirect(w, r, local.URL, http.StatusFound)
		},
		"realm": func(w http.ResponseWriter, _ *http.Request, _ []byte) {
			w.Header().Set("WWW-Authenticate", `Bearer realm="`+local.URL+`/secret"`)
			w.WriteHeader(http.StatusUnauthorized)
		},
	} {
		name := front{"", always, trick}.start(t, reg) + "/app:1"
		who := images.Requester{Reach: reach.Rules{Subject: "team:shop"}}
		_, err := store.Ensure(t.Context(), name, images.IfAbsent, who, nil)
		fix := fmt.Sprint("mezzo acl allow team:shop reach_addresses host:", port)
		if n := requests.Swap(0); n > 0 || !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), fix) {
			t.Errorf("%s: the server got %d requests, and the pull ended with %v", way, n, err)
		}
		who.Reach.List = []reach.Rule{{Target: reach.Target{Host: true, Port: port}, Allow: true}}
		if _, err = store.Ensure(t.Context(), name, images.IfAbsent, who, nil); requests.Swap(0) == 0 {
			t.Errorf("%s: the server got no request although a rule allows that: %v", way, err)
		}
	}
}
