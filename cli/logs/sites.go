package logs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/sites"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
	"mezzo/internal/pause"
)

const (
	maxSiteReads    = 4 // at the same time, which is what the leader allows a team
	siteReadTimeout = 10 * time.Second
)

// siteLine is one line of `mezzo logs --requests`.
type siteLine struct {
	Site  string `json:"site"`
	Agent string `json:"agent"`
	sites.LogEntry
}

// siteReader reads the log that one agent has for one site.
type siteReader struct {
	site  sites.Site
	proxy sites.Proxy
	log   sites.Log // of the last read that has worked
	err   error     // of the last read
}

// printSites implements `mezzo logs --requests` and --errors.
func (l *logPrinter) printSites(ctx context.Context, refs []string, onlyErrors, follow, asJSON bool) error {
	list, err := l.op.Client.Sites(ctx, "")
	if err != nil {
		return err
	}
	selected, err := l.selectSites(ctx, list.Sites, refs)
	if err != nil {
		return err
	}
	for _, s := range selected {
		if s.NoRequestLog && !onlyErrors {
			l.op.Progress("the request log of %s is off, because its service has x-mezzo.request_log: false", s.Name)
		}
	}
	known := map[[2]string]*siteReader{}
	for tail := l.tail; ; tail = -1 {
		var readers []*siteReader
		for _, p := range slices.DeleteFunc(list.Proxies, func(p sites.Proxy) bool { return p.Off }) {
			for _, s := range selected {
				key := [2]string{s.Name, p.AgentID}
				known[key] = cmp.Or(known[key], &siteReader{site: s})
				known[key].proxy = p
				readers = append(readers, known[key])
			}
		}
		lines, err := l.readSites(ctx, readers, sites.LogQuery{Errors: onlyErrors, Since: l.since, Last: max(tail, 0)})
		if tail >= 0 {
			lines = lines[max(len(lines)-tail, 0):]
		}
		if err := cmp.Or(err, l.printSiteLines(lines, asJSON)); err != nil {
			return err
		}
		if !follow && (len(readers) == 0 || slices.ContainsFunc(readers, func(r *siteReader) bool { return r.err != nil })) {
			return failure.Unavailable.Errorf("the log is incomplete, because not every agent has answered; `mezzo sites` says why")
		} else if !follow {
			return nil
		}
		if err := pause.For(ctx, time.Second); err != nil {
			return err
		}
		if list, err = l.op.Client.Sites(ctx, selected[0].Team); err != nil && !client.IsTransient(err) { // agents may come and go
			return err
		}
	}
}

// selectSites returns the sites that refs name, by their host names, services or projects.
func (l *logPrinter) selectSites(ctx context.Context, all []sites.Site, refs []string) (selected []sites.Site, err error) {
	for _, ref := range refs {
		name, _ := sites.ParseName(ref) // it may be a service
		found := slices.DeleteFunc(slices.Clone(all), func(s sites.Site) bool { return s.Name != name || s.Service == "" })
		if len(found) == 0 {
			_, s, err := resolve.LookUpTaskOrService(ctx, l.d, l.op, ref, true /* includeEnded */)
			if err != nil {
				return nil, err
			}
			if s != nil && s.Slot < 0 {
				for _, service := range s.All() {
					found = append(found, service.Sites...)
				}
			}
		}
		if len(found) == 0 {
			return nil, failure.NotFound.Errorf("%q is neither a site, nor a service or project with one; `mezzo sites` lists the sites", ref)
		}
		selected = append(selected, found...)
	}
	slices.SortFunc(selected, func(a, b sites.Site) int { return cmp.Compare(a.Name, b.Name) })
	return slices.CompactFunc(selected, func(a, b sites.Site) bool { return a.Name == b.Name }), nil
}

// readSites returns the new lines of all readers, the oldest first. It tells the user about the lines that are missing.
func (l *logPrinter) readSites(ctx context.Context, readers []*siteReader, q sites.LogQuery) (lines []siteLine, err error) {
	logs, failures := make([]sites.Log, len(readers)), make([]error, len(readers))
	var group errgroup.Group
	group.SetLimit(maxSiteReads)
	for i, r := range readers {
		if !r.proxy.Serving && r.proxy.Problem != "" {
			failures[i] = failure.Unavailable.Errorf("%s", r.proxy.Problem)
			continue
		}
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, siteReadTimeout)
			defer cancel()
			own := q
			own.Name, own.After = r.site.Name, r.log.Next
			logs[i], failures[i] = l.op.Client.SiteLog(ctx, r.site.Team, r.proxy.AgentID, own)
			return nil
		})
	}
	_ = group.Wait() // failures has the errors
	for i, r := range readers {
		log, err, where := logs[i], failures[i], output.OneLine(r.site.Name+" on "+r.proxy.Agent)
		switch {
		case ctx.Err() != nil || errors.Is(err, errs.Forbidden):
			return nil, cmp.Or(ctx.Err(), err)
		case err != nil && r.err == nil:
			l.op.Progress("the lines of %s are missing: %s", where, output.OneLine(errs.Text(err)))
		case log.Dropped > 0:
			l.op.Progress("%d lines of %s were dropped, because an agent keeps only the latest", log.Dropped, where)
		}
		if r.err = err; err != nil {
			continue
		}
		if wanted := cmp.Or(r.log.Began, q.Since); !wanted.IsZero() && log.Began.After(wanted) {
			l.op.Progress("the log of %s begins at %s, when that proxy began to serve the site", where, log.Began.Format(time.RFC3339))
		}
		r.log = sites.Log{Began: log.Began, Next: log.Next}
		for _, e := range log.Entries {
			lines = append(lines, siteLine{r.site.Name, r.proxy.Agent, e})
		}
	}
	slices.SortStableFunc(lines, func(a, b siteLine) int { return a.Time.Compare(b.Time) })
	return lines, nil
}

func (l *logPrinter) printSiteLines(lines []siteLine, asJSON bool) (err error) {
	encoder := json.NewEncoder(l.d.Stdout)
	encoder.SetEscapeHTML(false)
	for i := 0; i < len(lines) && err == nil; i++ {
		if asJSON {
			err = encoder.Encode(lines[i])
		} else {
			_, err = fmt.Fprintln(l.d.Stdout, lines[i].text())
		}
	}
	return err
}

// text returns the same columns for each line, with "-" for what is missing, and then any error.
func (s siteLine) text() string {
	status, duration := "", ""
	if s.Method != "" {
		status, duration = fmt.Sprint(s.Status), fmt.Sprintf("%.1fms", s.DurationSeconds*1000)
	}
	columns := []string{s.Agent, s.Visitor, s.Method, s.Site + s.Path, status, duration, cmp.Or(s.Replica, s.Backend)}
	for i, c := range columns {
		columns[i] = cmp.Or(strings.ReplaceAll(c, " ", "_"), "-")
	}
	if s.Error != "" {
		columns = append(columns, "error: "+s.Error)
	}
	return output.TimePrefix(s.Time) + output.OneLine(strings.Join(columns, " "))
}
