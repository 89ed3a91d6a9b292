package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"

	"mezzo/access"
	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/scrape"
	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/httpserve"
)

// scrapeLimit bounds the scrapes of one replica by one account, so that a hung task takes few of that account's requests.
var scrapeLimit = ledger.Limit{What: "scrapes of one replica", Each: 4, Total: ledger.Unlimited, Fix: "wait for their answers"}

// taskMetrics serves web.MetricsPath. The request names a replica, and the labels of that replica's task name the port and the path.
func (s *Server) taskMetrics(w http.ResponseWriter, r *http.Request) error {
	if r.Method != http.MethodGet {
		w.Header().Set("Allow", http.MethodGet)
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting GET, not %.20s", r.Method)
		return nil
	}
	name, err := services.ParseReplicaName(r.URL.Query())
	if err != nil {
		return err
	}
	if !s.Guard.Allow(w, r, access.OnTeam(access.ScrapeMetrics, name.Team)) { // first, so that a refusal tells nothing about the team
		return nil
	}
	done, err := s.accounts.scrapes.Open(accountIn(r.Context()) + " at " + name.String())
	if err != nil {
		return err
	}
	defer done()
	tasks, err := s.ServiceTasks(r.Context(), teams.Principal(name.Team), name.Project, name.Service)
	if err != nil {
		return err
	}
	t, found := scrapedTask(tasks, name.Number)
	if !found {
		return fmt.Errorf("replica %q does not run on this agent: %w", name, errs.NotFound)
	}
	target, err := labels.MetricsOf(t.Info.GetLabels())
	if err != nil {
		return err
	}
	answer, err := scrape.Get(r.Context(), s.DialTask(t), target, r.Header)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	w.Header().Set("Content-Type", answer.ContentType)
	w.Header().Set("Content-Security-Policy", "default-src 'none'; sandbox")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
	w.Header().Set("Cache-Control", "no-store")
	if _, err := io.Copy(w, answer.Body); err != nil {
		panic(http.ErrAbortHandler) // a part of the metrics must not look complete
	}
	return nil
}

// scrapedTask returns the task of a replica. If an update has started a second one, it returns the older until that begins to stop.
func scrapedTask(tasks []core.Task, replica int) (_ core.Task, found bool) {
	for _, state := range []task.State{task.Running, task.Killing} {
		i := slices.IndexFunc(tasks, func(t core.Task) bool {
			return t.State == state && t.PID != 0 && labels.Value(t.Info.GetLabels(), labels.Slot) == strconv.Itoa(replica)
		})
		if i >= 0 {
			return tasks[i], true
		}
	}
	return core.Task{}, false
}
