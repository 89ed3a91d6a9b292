package sites

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
)

// Route leads the requests for a host name to a port of a task.
type Route struct {
	Name string `json:"name"`
	Port int    `json:"port"` // in the container
}

// RouteList is a set of routes as a text, such as "example.com:80,www.example.com:80". Equal sets have equal texts.
type RouteList string

// ListRoutes returns the list of some routes.
func ListRoutes(routes []Route) RouteList {
	var all []string
	for _, r := range routes {
		all = append(all, r.Name+":"+strconv.Itoa(r.Port))
	}
	slices.Sort(all)
	return RouteList(strings.Join(slices.Compact(all), ","))
}

// Routes returns the routes of a list. It skips malformed entries.
func (l RouteList) Routes() (all []Route) {
	for entry := range strings.SplitSeq(string(l), ",") {
		name, text, _ := strings.Cut(entry, ":")
		if port, err := strconv.Atoi(text); err == nil {
			all = append(all, Route{name, port})
		}
	}
	return all
}

// Digest identifies the list in 16 hex digits, even if the list is empty.
func (l RouteList) Digest() string {
	sum := sha256.Sum256([]byte(l))
	return hex.EncodeToString(sum[:8])
}

// IsGoodAnswer reports whether a replica has answered a request without a server error. The status 0 stands for no answer.
func IsGoodAnswer(status int) bool { return status > 0 && status < 500 }

// TaskRoutes has all routes that a running task should have.
type TaskRoutes struct {
	Task, Agent string // IDs
	Routes      RouteList
}

// Options tells the agents' reverse proxies how to serve one host name. It must stay comparable.
type Options struct {
	// Affinity keeps each visitor on one replica.
	Affinity bool `json:"affinity,omitempty"`
	// NoRequestLog makes the proxy log only its errors.
	NoRequestLog bool `json:"no_request_log,omitempty"`
	// RedirectTo is the host name to which all requests are redirected. It is empty if the replicas get them.
	RedirectTo string `json:"redirect_to,omitempty"`
}

// Use describes how a team uses one of its host names.
type Use struct {
	Service string // as "PROJECT/SERVICE"
	Options Options
}
