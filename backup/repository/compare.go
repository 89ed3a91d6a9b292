package repository

import (
	"net/http"
	"slices"

	api "mezzo/api/mezzo/repository"
	"mezzo/internal/httpserve"
)

// serveComparison tells an admin whether new snapshots go to a bucket with exactly some setting. If they don't, it makes the checks
// of a change to that setting, and saves nothing.
func (s *Server) serveComparison(w http.ResponseWriter, r *http.Request) error {
	if !isOpenRoot(r) && !s.deps.Guard().Allow(w, r, adminNeeds...) {
		return nil
	}
	var b api.Setting
	if err := readBody(w, r, &b); err != nil {
		return err
	}
	if err := checkChange(&api.Change{Set: &b}); err != nil {
		return err
	}
	all, err := s.read()
	if err != nil {
		return err
	}
	if all.isCurrent(b) {
		return httpserve.JSON(w, r, api.Comparison{Same: true})
	}
	trial := settings{Buckets: slices.Clone(all.Buckets)}
	if err := trial.set(b); err != nil {
		return err
	}
	if err := tryBucket(r.Context(), b); err != nil {
		return err
	}
	return httpserve.JSON(w, r, api.Comparison{})
}

// isCurrent reports whether new snapshots go to b, with its credentials.
func (s *settings) isCurrent(b api.Setting) bool {
	i := s.bucket(s.Current)
	if i < 0 {
		return false
	}
	b.Moved = s.Buckets[i].Moved // it describes a change, not the bucket
	return s.Buckets[i] == b
}
