package main

// Closed masters serve the log's gRPC service only to each other. For people who are logged in, each master
// therefore carries out `mezzo admin replog status`, `add` and `rm` itself, behind paths of its HTTP API.

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"os"

	"google.golang.org/grpc"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/enroll"
	"mezzo/api/errs"
	"mezzo/api/mezzo/audit"
	"mezzo/cli/masterlog"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
	"mezzo/master/ensemble"
	"mezzo/master/httpapi"
	"mezzo/replog/paxos"
)

// logRoutes returns the paths for `mezzo admin replog` of a master. Followers serve them too, because the status is
// needed most while no master leads.
func logRoutes(e *ensemble.Ensemble, credentials []grpc.DialOption, f *servicesFeature) []httpapi.Route {
	l := masterlog.Online{Addrs: []string{e.Addr()}, Credentials: credentials}
	status := func(w http.ResponseWriter, r *http.Request) {
		all, _ := l.Status(r.Context()) // problems are in the rows
		w.Header().Set("Content-Type", "application/json")
		_ = printJSON(w, all) // the caller is gone
	}
	change := func(w http.ResponseWriter, r *http.Request) {
		add, remove := r.URL.Query().Get("add"), r.URL.Query().Get("remove")
		if r.Method != http.MethodPost || (add == "") == (remove == "") || len(add+remove) > paxos.MaxAddr {
			httpserve.Refuse(w, http.StatusBadRequest, "expecting POST with either ?add=HOST:PORT or ?remove=HOST:PORT")
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), changeTimeout)
		defer cancel()
		if err := l.ChangeMembership(ctx, add+remove, add != ""); err != nil {
			httpserve.Explain(w, err)
			httpserve.Refuse(w, http.StatusConflict, "%s", errs.Text(err))
			return
		}
		action := audit.Do("add", "master", add)
		if add == "" {
			action = audit.Do("remove", "master", remove)
		}
		f.master.Guard().AuditLeaderless(r, audit.OK, action)
	}
	return []httpapi.Route{{
		Path: masterlog.StatusPath, OnFollowers: true, Handler: http.HandlerFunc(status),
		Access: access.Path{Area: access.Read, Need: access.Need{Action: access.ViewFlags}},
	}, {
		Path: masterlog.MembersPath, OnFollowers: true, Handler: http.HandlerFunc(change),
		Access: access.Path{Area: access.Write, Need: access.Need{Action: access.ManageAuthority}},
	}}
}

// changeTimeout limits a change of the voters. It is shorter than the time for which the caller waits.
const changeTimeout = liveness.CallTimeout * 2 / 3

// localCredentials returns the credentials of the master on this machine, which root can read, or nil. Closed
// masters serve the log over gRPC only to other masters.
func localCredentials() []grpc.DialOption {
	dir := cmp.Or(os.Getenv("MEZZO_IDENTITY"), identityDir("/var/lib/mezzo/master", authority.Master))
	m, err := enroll.Open(context.Background(), enroll.Config{Dir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithTransportCredentials(channel.Credentials(m.Identity, authority.Master))}
}
