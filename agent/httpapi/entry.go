package httpapi

import (
	"iter"
	"net/http"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/ids"
	"mezzo/api/mesos/v1/agent"
)

// authorizeEntry reports whether the caller of r may have the access to the host that it would get by entering
// a container with call. If not, it writes the error response. It may take a snapshot, so the cheaper checks
// must come first.
func (s *Server) authorizeEntry(w http.ResponseWriter, r *http.Request, call *agent.Call) bool {
	lookup := &ownerLookup{s: s, ctx: r.Context()}
	entry := s.Guard.Policy().Entry(guard.Caller(r.Context()), call, lookup)
	if entry == nil && lookup.err == nil {
		return true
	}
	snap, err := s.Snapshot(r.Context())
	if err == nil {
		err = lookup.err
	}
	if err != nil {
		s.fail(w, r, err)
		return false
	}
	for features := range snap.hostFeaturesIn(entry.Outermost) {
		if why := entry.Refusal(features); why != "" {
			s.Guard.Forbid(w, r, "%s", why)
			return false
		}
	}
	return true
}

// hostFeaturesIn returns the access.HostFeatures of a container and of each one within it. All of them count, because
// they can share sandboxes and namespaces. An element is nil if the features are unknown.
func (s *Snapshot) hostFeaturesIn(outermost ids.ContainerID) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		for _, f := range s.Frameworks {
			for _, t := range f.Tasks {
				within := !t.Custom && (t.Container == outermost || t.Parent == outermost)
				if within && !yield(access.HostFeatures(t.User, t.Info.GetCommand(), t.Info.GetContainer())) {
					return
				}
			}
			for _, x := range f.Executors {
				within := !x.Group && x.Container == outermost
				if within && !yield(access.HostFeatures(x.User, x.Info.GetCommand(), x.Info.GetContainer())) {
					return
				}
			}
		}
		for _, n := range s.Nested {
			root := n.ID
			for root.GetParent() != nil {
				root = root.GetParent()
			}
			if !n.Ended && root.GetValue() == string(outermost) && !yield(n.HostFeatures) {
				return
			}
		}
	}
}
