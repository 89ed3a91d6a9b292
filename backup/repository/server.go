package repository

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mezzo/audit"
	api "mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/httpserve"
)

// maxBodyBytes leaves room for a few certificates.
const maxBodyBytes = 64 << 10

// adminNeeds has the permissions for taking a backup. The cluster's key opens backups and the bucket receives them, so
// fetching that key and changing the settings need the same permissions.
var adminNeeds = []access.Need{{Action: access.ManageAuthority}, {Action: access.ManageAccess}}

// ServeHTTP serves a request for api.Path, or a path below it, that the master's guard has admitted.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	var err error
	switch path := httpserve.Normalize(r.URL.Path, "/master"); {
	case path != api.Path && path != api.KeyPath && path != api.ComparePath:
		httpserve.Refuse(w, http.StatusNotFound, "no endpoint at %.200s; /openapi.json lists the paths", path)
	case path == api.Path && r.Method == http.MethodGet:
		err = s.serveStatus(w, r)
	case r.Method != http.MethodPost:
		allowed := map[string]string{api.Path: "GET, POST", api.KeyPath: "POST", api.ComparePath: "POST"}[path]
		w.Header().Set("Allow", allowed)
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting %s, not %.20s", allowed, r.Method)
	case path == api.Path:
		err = s.serveChange(w, r)
	case path == api.ComparePath:
		err = s.serveComparison(w, r)
	default:
		err = s.serveKey(w, r)
	}
	if err != nil {
		httpserve.Fail(w, err)
	}
}

// isOpenRoot reports whether root calls an open master, which treats it as anonymous.
func isOpenRoot(r *http.Request) bool {
	return guard.Caller(r.Context()) == access.Caller{} && guard.User(r) != ""
}

// readBody decodes the JSON of a request. Its errors repeat nothing of the body, which has secrets.
func readBody(w http.ResponseWriter, r *http.Request, into any) error {
	decoder := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	decoder.DisallowUnknownFields()
	if decoder.Decode(into) != nil {
		return fmt.Errorf("expecting a JSON object of at most %d bytes, as /openapi.json describes: %w", maxBodyBytes, errs.Invalid)
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // its expiry would cancel the request
	return bounds.CheckValue(into)
}

func (s *Server) serveStatus(w http.ResponseWriter, r *http.Request) error {
	all, err := s.read()
	if err != nil {
		return err
	}
	st := all.status(time.Now(), s.survey(all))
	policy, c := s.deps.Guard().Policy(), guard.Caller(r.Context())
	if !policy.Allows(c, access.Need{Action: access.ViewFlags}) && len(policy.Refusals(c, adminNeeds)) > 0 {
		st = forMembers(st)
	}
	return httpserve.JSON(w, r, st)
}

func (s *Server) serveChange(w http.ResponseWriter, r *http.Request) error {
	if !isOpenRoot(r) && !s.deps.Guard().Allow(w, r, adminNeeds...) {
		return nil
	}
	var c api.Change
	if err := readBody(w, r, &c); err != nil {
		return err
	}
	if err := checkChange(&c); err != nil {
		return err
	}
	if c.Set != nil {
		if err := tryBucket(r.Context(), *c.Set); err != nil {
			return err
		}
	}
	var what audit.Action
	all, err := s.update(r.Context(), func(all *settings) (err error) {
		what, err = all.apply(c, time.Now().UTC())
		return err
	})
	if err != nil {
		return err
	}
	s.deps.Guard().Audit(r, what)
	return httpserve.JSON(w, r, all.status(time.Now(), s.survey(all)))
}

func (s *Server) serveKey(w http.ResponseWriter, r *http.Request) error {
	var request api.KeyRequest
	if err := readBody(w, r, &request); err != nil {
		return err
	}
	needs, what := adminNeeds, audit.Do("fetch", "snapshot-key", "").In(request.Team)
	if request.Team != "" {
		if _, err := s.deps.Guard().Team(r, request.Team); err != nil {
			return err
		}
		needs = access.VolumeArchive(request.Team, teams.Principal(request.Team)) // the key reveals as much as an export
	}
	if !isOpenRoot(r) && !s.deps.Guard().Allow(w, r, needs...) {
		return nil
	}
	var answer api.Keys
	_, err := s.update(r.Context(), func(all *settings) (err error) {
		answer.Keys, err = all.fetchKeys(request)
		answer.Omitted = len(all.Keys) - len(answer.Keys)
		return err
	})
	if err != nil && !errors.Is(err, errUnchanged) {
		return err
	}
	s.deps.Guard().Audit(r, what)
	return httpserve.JSON(w, r, answer)
}

// errUnchanged ends an update that has nothing to save.
var errUnchanged = errors.New("the settings have not changed")

// fetchKeys is like reveal, but makes update save nothing if the keys are unchanged. Any member can ask for a key, and must
// not make the masters write to their log each time.
//
// Errors: errUnchanged, together with the keys.
func (s *settings) fetchKeys(r api.KeyRequest) ([]string, error) {
	before := slices.Clone(s.Keys)
	keys := s.reveal(r)
	if slices.Equal(before, s.Keys) {
		return keys, errUnchanged
	}
	return keys, nil
}
