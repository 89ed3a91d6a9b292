package views

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/services"
	api "mezzo/api/mezzo/views"
	"mezzo/gateway/views/catalog"
	"mezzo/internal/sorted"
)

// Limits of a request.
const (
	maxRequestBytes = 4 << 10
	maxWords        = 8
)

// request is a valid request for one answer.
type request struct {
	text     string    // its path and parameters, in a form that is the same for all its spellings
	endpoint *endpoint // nil for a request of the API for services
	query    catalog.Query
	host     string // ?host=
	archive  bool   // ?archive=
	team     string // the header teams.Header; only set for a lookup, whose text then ends with it
	// current is ?current=. The answer must then have all changes that were made before the request arrived.
	current      bool
	arrived      time.Time // only set if current is
	recordsSince time.Time // ?records_since=
}

// parseRequest parses a path below api.Path with its parameters, or a path of the API for services.
//
// Errors: errs.Invalid; errs.NotFound.
func parseRequest(text string) (*request, error) {
	if len(text) > maxRequestBytes {
		return nil, fmt.Errorf("a request has %d bytes, more than %d: %w", len(text), maxRequestBytes, errs.Invalid)
	}
	path, rawQuery, _ := strings.Cut(text, "?")
	values, err := url.ParseQuery(rawQuery)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, errs.Invalid)
	}
	r := &request{text: path + "?" + values.Encode(), endpoint: endpointAt(path)}
	if slices.Contains([]string{
		services.Path, services.VersionsPath, services.ReleasesPath, services.RunsPath, services.VolumesPath, services.SnapshotsPath,
		services.OneOffQueuePath, services.OneOffHistoryPath, services.OneOffEndsPath, services.OneOffNextPath,
		services.OneOffKillPlanPath, services.OneOffQueuesPath,
	}, path) {
		return r, nil
	}
	if r.endpoint == nil {
		return nil, fmt.Errorf("there is no view %.100q; /openapi.json lists them: %w", path, errs.NotFound)
	}
	known := strings.Fields(r.endpoint.parameters + " current")
	for _, name := range sorted.Keys(values) {
		if !slices.Contains(known, name) || len(values[name]) > 1 {
			return nil, fmt.Errorf("%.100q is repeated, or is no parameter of %s, which has %v: %w", name, path, known, errs.Invalid)
		}
	}
	r.host = values.Get("host")
	r.query = catalog.Query{
		Words: strings.Fields(strings.ToLower(values.Get("q"))), Sort: values.Get("sort"), Cursor: values.Get("cursor"),
		States: strings.FieldsFunc(values.Get("state"), func(r rune) bool { return r == ',' }),
		ID:     values.Get("id"), Task: values.Get("task"), Agent: values.Get("agent"), Framework: values.Get("framework"),
		Role: values.Get("role"), Principal: values.Get("principal"), Project: values.Get("project"), Service: values.Get("service"),
		Ref: values.Get("ref"), Name: values.Get("name"), Prefix: values.Get("prefix"), Team: values.Get("team"), ForTeam: values.Get("for_team"),
		Guarantees: values.Get("guarantees"), Limits: values.Get("limits"),
	}
	if len(r.query.Words) > maxWords || len(r.query.States) > 2*maxWords {
		return nil, fmt.Errorf("q may have %d words, and state %d values: %w", maxWords, 2*maxWords, errs.Invalid)
	}
	if limit := values.Get("limit"); limit != "" {
		if r.query.Limit, err = strconv.Atoi(limit); err != nil || r.query.Limit < 1 || r.query.Limit > api.MaxLimit {
			return nil, fmt.Errorf("limit %.20q is not a number from 1 to %d: %w", limit, api.MaxLimit, errs.Invalid)
		}
	}
	if err := cmp.Or(parseFlag(values, "archive", &r.archive), parseFlag(values, "current", &r.current),
		parseFlag(values, "external", &r.query.External), parseFlag(values, "fold", &r.query.Fold), parseFlag(values, "teams", &r.query.Teams),
		parseTime(values, "since", &r.query.Since), parseTime(values, "records_since", &r.recordsSince)); err != nil {
		return nil, err
	}
	if r.endpoint.needsID && r.query.ID == "" {
		return nil, fmt.Errorf("name the object, with %s?id=…: %w", path, errs.Invalid)
	}
	return r, nil
}

// parseFlag sets *v to the parameter name, if there is one.
func parseFlag(values url.Values, name string, v *bool) (err error) {
	if text := values.Get(name); text != "" {
		if *v, err = strconv.ParseBool(text); err != nil {
			return fmt.Errorf("%s %.20q is neither true nor false: %w", name, text, errs.Invalid)
		}
	}
	return nil
}

// parseTime is like parseFlag.
func parseTime(values url.Values, name string, v *time.Time) (err error) {
	if text := values.Get(name); text != "" {
		if *v, err = time.Parse(time.RFC3339, text); err != nil {
			return fmt.Errorf("%s %.40q is not a time such as 2026-01-31T22:00:00Z: %w", name, text, errs.Invalid)
		}
	}
	return nil
}
