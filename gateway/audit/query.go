package audit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/audit"
)

const defaultLimit = 100

// query selects entries. An empty field selects all.
type query struct {
	team, account, verb, kind, object string
	outcome                           api.Outcome
	since                             time.Time
	before                            api.Entry // only those that api.Compare puts before it; zero: all
	limit                             int
}

// parseQuery reads the parameters of api.Path.
//
// Errors: errs.Invalid.
func parseQuery(p url.Values) (q query, err error) {
	q = query{
		team: p.Get("for_team"), account: p.Get("account"), verb: p.Get("verb"), kind: p.Get("kind"), object: p.Get("object"),
		outcome: api.Outcome(p.Get("outcome")),
	}
	if !slices.Contains([]api.Outcome{"", api.OK, api.Allowed, api.Denied, api.Failed}, q.outcome) {
		return q, fmt.Errorf("the outcome is %.40q: want ok, allowed, denied or failed: %w", q.outcome, errs.Invalid)
	}
	q.limit, err = strconv.Atoi(cmp.Or(p.Get("limit"), strconv.Itoa(defaultLimit)))
	if err != nil || q.limit < 1 || q.limit > api.MaxPageEntries {
		return q, fmt.Errorf("limit must be a number from 1 to %d: %w", api.MaxPageEntries, errs.Invalid)
	}
	before, id, _ := strings.Cut(p.Get("before"), "_")
	q.before.ID = id
	return q, cmp.Or(parseTime(p.Get("since"), &q.since), parseTime(before, &q.before.Time))
}

func parseTime(text string, into *time.Time) error {
	if text != "" && into.UnmarshalText([]byte(text)) != nil {
		return fmt.Errorf("%.60q is not a time such as 2026-01-31T12:00:00Z: %w", text, errs.Invalid)
	}
	return nil
}

func (q query) matches(e *api.Entry) bool {
	for _, field := range [][2]string{
		{q.team, e.Team}, {q.account, e.Account}, {q.verb, e.Verb}, {q.kind, e.Kind}, {string(q.outcome), string(e.Outcome)},
	} {
		if field[0] != "" && field[0] != field[1] {
			return false
		}
	}
	if e.Time.Before(q.since) || !q.before.Time.IsZero() && api.Compare(*e, q.before) >= 0 {
		return false
	}
	return q.object == "" || q.matchesObject(e)
}

// matchesObject reports whether e is about the object of q, or about a part of it: a project has its services, and a service its tasks.
func (q query) matchesObject(e *api.Entry) bool {
	return strings.HasPrefix(e.Object, q.object+"/") ||
		slices.Contains([]string{e.Object, e.Details["project"], e.Details["task"], e.Details["name"], e.Details["task_name"]}, q.object)
}

// mayMatch reports whether entries with this header can match.
func (q query) mayMatch(h header) bool {
	isRefusal := q.outcome == api.Denied || q.outcome == api.Failed
	switch {
	case q.outcome != "" && isRefusal != h.Class.IsRefusal():
		return false
	case h.Newest.Before(q.since):
		return false
	}
	return q.before.Time.IsZero() || !h.Oldest.After(q.before.Time)
}

// needles returns texts that the JSON of each matching entry contains. Looking for them is much faster than decoding.
func (q query) needles() (all [][]byte) {
	for _, text := range []string{q.team, q.account, q.verb, q.kind, q.object} {
		if text != "" {
			quoted, _ := json.Marshal(text) // a string never fails
			all = append(all, quoted[:len(quoted)-1])
		}
	}
	return all
}

// search returns the newest entries that match. It reads no more chunks than it needs, and sorts its argument.
//
// Errors: errs.Corrupt.
func (q query) search(chunks []*chunk) (api.Page, error) {
	slices.SortFunc(chunks, func(a, b *chunk) int { return b.Newest.Compare(a.Newest) })
	var found []api.Entry
	var floor time.Time // more than q.limit of the entries in found are at least this new
	trim := func() {
		slices.SortFunc(found, func(a, b api.Entry) int { return cmp.Or(api.Compare(b, a), cmp.Compare(a.Machine, b.Machine)) })
		found = slices.CompactFunc(found, func(a, b api.Entry) bool { return a.ID == b.ID && a.Machine == b.Machine }) // sent twice
		if len(found) > q.limit {
			found = found[:q.limit+1]
			floor = found[q.limit].Time
		}
	}
	page, needles := api.Page{Entries: []api.Entry{}}, q.needles()
	for _, c := range chunks {
		if c.Count == 0 || c.Newest.Before(floor) || !q.mayMatch(c.header) {
			continue
		}
		text, err := c.lines()
		if err != nil {
			return page, err
		}
		for line := range bytes.Lines(text) {
			if slices.ContainsFunc(needles, func(n []byte) bool { return !bytes.Contains(line, n) }) {
				continue
			}
			var e api.Entry
			if err := json.Unmarshal(line, &e); err != nil {
				return page, fmt.Errorf("read the audit entries in %s: %w: %w", c.name, err, errs.Corrupt)
			}
			if q.matches(&e) {
				found = append(found, e)
			}
		}
		if len(found) > 2*q.limit {
			trim()
		}
	}
	trim()
	if len(found) > q.limit {
		found = found[:q.limit]
		page.Next = found[q.limit-1].Time.Format(time.RFC3339Nano) + "_" + found[q.limit-1].ID
	}
	slices.Reverse(found)
	page.Entries = append(page.Entries, found...)
	page.Gaps = q.gaps(chunks, floor)
	return page, nil
}

// gaps returns the tombstones whose entries might have matched, and might have been newer than floor.
func (q query) gaps(chunks []*chunk, floor time.Time) (all []api.Gap) {
	for _, c := range chunks {
		if c.Count > 0 || c.Newest.Before(floor) || !q.mayMatch(c.header) {
			continue
		}
		if q.account == "" || q.account == c.Owner || c.Owner == removedShares {
			all = append(all, api.Gap{Share: c.Share, Until: c.Newest})
		}
	}
	return all
}
