// Package debugapi serves the paths below /debug of a master or agent, which `mezzo doctor` and `mezzo admin profile` use.
// The server that mounts it checks that the caller has the permission access.Diagnose. /openapi.json lists the paths.
package debugapi

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"mezzo/doctor"
	"mezzo/doctor/examine"
	"mezzo/internal/httpserve"
	"mezzo/network"
)

// maxRequests is the number of requests that a Server handles at the same time.
const maxRequests = 8

// Server handles the requests. It does nothing between them.
type Server struct {
	settings examine.Settings
	tail     *Tail
	trials   examine.Trials
	routes   map[string]route // by the path after /debug/
	busy     chan struct{}    // has a value for each request in progress
}

type route struct {
	method string
	serve  http.HandlerFunc
}

// New returns the Server of the daemon with these settings, whose log is also written to tail.
func New(settings examine.Settings, tail *Tail) *Server {
	s := &Server{settings: settings, tail: tail, busy: make(chan struct{}, maxRequests)}
	s.routes = map[string]route{
		"pprof/profile":   {http.MethodGet, cpuProfile},
		"pprof/heap":      {http.MethodGet, snapshot("heap")},
		"pprof/allocs":    {http.MethodGet, snapshot("allocs")},
		"pprof/goroutine": {http.MethodGet, snapshot("goroutine")},
		"log":             {http.MethodGet, s.log},
		"facts":           {http.MethodGet, s.facts},
		"probe":           {http.MethodPost, probe},
	}
	if settings.Edits != nil {
		s.routes["edits"] = route{http.MethodGet, s.edits}
	}
	if settings.Role == doctor.Agent {
		s.routes["tunnel"] = route{http.MethodPost, s.tunnel}
	}
	return s
}

// TryNetworkWith sets examine.Settings.TryNetwork. Call it before the first request.
func (s *Server) TryNetworkWith(try func(context.Context) (network.Trial, error)) {
	s.settings.TryNetwork = try
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, name, _ := strings.Cut(httpserve.Normalize(r.URL.Path, ""), "/debug/")
	route, found := s.routes[name]
	switch {
	case name == "":
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprintln(w, "/debug/"+strings.Join(slices.Sorted(maps.Keys(s.routes)), "\n/debug/"))
		return
	case !found:
		httpserve.Refuse(w, http.StatusNotFound, "no endpoint at %.200s; /debug lists the paths", r.URL.Path)
		return
	case r.Method != route.method:
		w.Header().Set("Allow", route.method)
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting %s", route.method)
		return
	}
	select {
	case s.busy <- struct{}{}:
		defer func() { <-s.busy }()
		route.serve(w, r)
	default:
		w.Header().Set("Retry-After", "5")
		httpserve.Refuse(w, http.StatusTooManyRequests, "this process handles %d requests for /debug at a time: try again later", maxRequests)
	}
}
