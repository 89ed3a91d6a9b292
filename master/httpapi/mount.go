package httpapi

import (
	"errors"
	"net/http"
	"path"

	"mezzo/access"
	"mezzo/api/limits/intake"
	"mezzo/internal/httpserve"
)

// Route is a path that a program adds to the API. Unless OnFollowers is set, followers redirect to the leader. It
// must declare who may call it, with Access.Area or Public.
type Route struct {
	// Path is a path such as "/services". The route also gets the requests for the paths below it,
	// and for their other spellings, such as /master/services.json.
	Path string
	// Access is checked before Handler runs. Its Area is Read, Write or Schedulers. In the Read area,
	// methods other than GET and HEAD also need the login of the Write area. Without a Need, every
	// login may call.
	Access access.Path
	// Public lets callers in without a login.
	Public bool
	// OnFollowers makes every master serve Path and the paths below it, also while none leads.
	OnFollowers bool
	// Forwarded makes a follower forward the requests to the leader, for clients that drop their login on a redirect.
	Forwarded bool
	// Front, unless nil, gets each request first, on every master and before the guard. It returns the writer and the request to
	// go on with; the request is nil if it has answered. No login or rate limit applies yet, so Front must be cheap.
	Front func(http.ResponseWriter, *http.Request) (http.ResponseWriter, *http.Request)
	// Bounded lets requests begin without a turn. Set it only if every answer is short, or is copied through a small buffer.
	Bounded bool
	// Handler serves the requests. It learns who calls from guard.Caller. It must bound the large bodies that it keeps.
	// An intake.Gate bounds its answers, so it should call intake.EndTurn before it waits for long.
	Handler http.Handler
}

// mount adds a route behind the guard. A route cannot take requests away from the master's own paths.
func (s *Server) mount(route Route) error {
	_, _, builtIn := httpserve.Find(access.MasterPaths, route.Path)
	area := route.Access.Area
	switch {
	case !path.IsAbs(route.Path) || route.Path != httpserve.Normalize(path.Clean(route.Path), "/master"):
		return errors.New("want a plain path such as /services")
	case builtIn || s.handlers[route.Path] != nil:
		return errors.New("the path is served already")
	case route.Handler == nil:
		return errors.New("it has no handler")
	case route.Public && area != access.Public:
		return errors.New("set either Public or Access.Area, not both")
	case !route.Public && area != access.Read && area != access.Write && area != access.Schedulers:
		return errors.New("declare who may call it: set Access.Area to Read, Write or Schedulers, or set Public")
	}
	s.mounted[route.Path] = route
	next := route.Handler
	route.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mayChange := r.Method != http.MethodGet && r.Method != http.MethodHead
		if area != access.Read || !mayChange || s.deps.Guard.LoggedIn(w, r, access.Write) {
			next.ServeHTTP(w, r)
		}
	})
	admitted := s.limiter.charge(route, intake.StreamBytes)
	s.handlers[route.Path] = func(w http.ResponseWriter, r *http.Request) { s.deps.Guard.Serve(w, r, route.Access, admitted) }
	return nil
}
