package gateway

import (
	"net/http"
	"slices"
	"strings"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/web"
	"mezzo/gateway/relay"
	"mezzo/internal/httpserve"
	"mezzo/master/core"
	"mezzo/master/httpapi"
)

// agentRelay serves web.RelayPath: the API of an agent, for callers that can't reach it.
type agentRelay struct {
	loop   func() httpapi.LoopReader // returns the current loop
	guard  *guard.Guard              // decides who may do what
	logins *logins                   // signs tokens
	agents *relay.Agents
}

// What a caller must be allowed on all objects to use a path of an agent that can't identify it.
var (
	readsSandboxes = []access.Action{access.ViewFrameworks, access.ViewTasks, access.ViewExecutors, access.AccessSandboxes}
	readsAgent     = append([]access.Action{access.ViewFlags, access.ViewRoles, access.AccessMesosLogs}, readsSandboxes...)
	controlsAgent  = append([]access.Action{
		access.LaunchNestedSessionsUnderParent, access.AttachContainersInput, access.LaunchStandaloneContainers, access.UseHost,
	}, readsAgent...)
	copiesVolumes = append([]access.Action{access.ManageServices, access.UseVolumes, access.RegisterFrameworks}, controlsAgent...)
)

// relayedPaths lists the paths of an agent that the master relays.
var relayedPaths = map[string][]access.Action{
	"/health":   nil,
	web.LogPath: readsSandboxes, web.FilesPath: readsSandboxes, web.FilePath: readsSandboxes, web.ArchivePath: readsSandboxes,
	web.ResultsPath: readsSandboxes,
	"/state":        readsAgent, "/files/browse": readsAgent, "/files/read": readsAgent, "/files/download": readsAgent,
	"/api/v1": controlsAgent, web.TerminalPath: controlsAgent, web.ExecPath: controlsAgent,
	web.ContainerFilesPath: controlsAgent, web.ContainerFilePath: controlsAgent,
	web.StreamPath: readsSandboxes, // its key shows that the caller has chosen the task's command

	backup.VolumePath: copiesVolumes,
	web.MetricsPath:   {access.ScrapeMetrics},
}

// isDebug reports whether a path of an agent is below /debug. The master relays these too.
func isDebug(p string) bool { return strings.HasPrefix(p, "/debug/") && !strings.Contains(p, "..") }

// serve relays a request for /relay/AGENT_ID/PATH. The agent gets a token of the caller that is valid only there, and
// decides as if the caller had come directly.
func (h *agentRelay) serve(w http.ResponseWriter, r *http.Request) {
	id, path, _ := strings.Cut(strings.TrimPrefix(httpserve.Normalize(r.URL.Path, "/master"), web.RelayPath+"/"), "/")
	path = "/" + path
	actions, known := relayedPaths[path]
	if isDebug(path) {
		actions, known = []access.Action{access.Diagnose}, true
	}
	var agent core.AgentLocation
	account := guard.Account(r.Context())
	if err := h.loop().Inspect(account, func(c *core.Core) { agent = c.LocateAgent(ids.AgentID(id)) }); err != nil {
		httpapi.Fail(w, err)
		return
	}
	switch {
	case agent.Silent: // for any path, because clients ask here before they wait for an agent
		w.Header().Set("Retry-After", "5")
		httpserve.SetReason(w, reasons.AgentLost)
		httpserve.Refuse(w, http.StatusServiceUnavailable, "machine %s does not answer; `mezzo agents` shows when it is back", agent.Hostname)
		return
	case !known:
		httpserve.SetReason(w, reasons.UnknownPath)
		httpserve.Refuse(w, http.StatusNotFound, "no endpoint at %.200s; docs/reference/api.md lists the paths that masters relay",
			r.URL.Path)
		return
	case agent.Hostname == "":
		httpserve.Refuse(w, http.StatusNotFound, "there is no agent %.100q", id)
		return
	case agent.Address == "":
		w.Header().Set("Retry-After", "1")
		httpserve.Refuse(w, http.StatusServiceUnavailable, "agent %s is not registered at this moment", agent.Hostname)
		return
	}
	c := guard.Caller(r.Context())
	t := relay.Target{Address: agent.Address, Path: path, Account: account}
	if h.logins.registrar != nil {
		t.Machine = agent.Machine
	}
	if t.Machine == "" || c.Owner() == "" {
		if h.mayRelayAnonymously(w, r, path, actions) {
			h.agents.Serve(w, r, t)
		}
		return
	}
	c, err := h.logins.withPrincipal(r.Context(), c)
	if err == nil {
		t.Token, err = h.logins.sign(c, authority.Audience(t.Machine), agentTokenExpiry(r))
	}
	if err != nil {
		httpapi.Fail(w, err)
		return
	}
	t.Source = h.logins.vouch(r, "Bearer "+t.Token)
	h.agents.Serve(w, r, t)
}

// mayRelayAnonymously reports whether the caller of r may use a path of an agent that can't identify it. If not, it writes
// the error response. Such an agent may allow everything and rely on a firewall, which the relay would bypass.
func (h *agentRelay) mayRelayAnonymously(w http.ResponseWriter, r *http.Request, path string, actions []access.Action) bool {
	mayChange := slices.Contains(actions, access.LaunchNestedSessionsUnderParent) || isDebug(path)
	if mayChange && !h.guard.LoggedIn(w, r, access.Write) {
		return false
	}
	policy, c := h.guard.Policy(), guard.Caller(r.Context())
	for _, a := range actions {
		if !policy.AllowsAllObjects(c, a) {
			h.guard.Forbid(w, r, "the agent can't identify you, so the master relays this only for callers that may %s on all objects; "+
				"it needs your credentials and an agent with a certificate to decide for one task (see docs/operation/securing.md)", a)
			return false
		}
	}
	return true
}
