package httpapi

import (
	"maps"
	"net/http"

	"mezzo/access/guard"
	"mezzo/api/mesos/mesosjson"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
)

// endpoints serves the legacy endpoints.
type endpoints struct {
	cfg      *Config      // the settings
	deps     *Deps        // the parts that the master provides
	loop     func() Loop  // returns the current loop
	guard    *guard.Guard // decides who may do what
	reader   *stateReader // reads what a caller may see
	operator *operatorAPI // applies changes
}

// health serves GET /health. It answers 503 while the loop is stuck.
func (h *endpoints) health(w http.ResponseWriter, _ *http.Request) {
	if err := h.loop().CheckPulse(liveness.StuckAfter); err != nil {
		Fail(w, err)
	}
}

// versionModel is the JSON of /version. Its fields also appear in /state.
type versionModel struct {
	Version   string  `json:"version"`
	GitSHA    string  `json:"git_sha,omitempty"`
	GitBranch string  `json:"git_branch,omitempty"`
	GitTag    string  `json:"git_tag,omitempty"`
	BuildDate string  `json:"build_date"`
	BuildTime float64 `json:"build_time"`
	BuildUser string  `json:"build_user"`
}

func (h *endpoints) versionModel() versionModel {
	v := h.deps.Version
	return versionModel{
		Version:   v.GetVersion(),
		GitSHA:    v.GetGitSha(),
		GitBranch: v.GetGitBranch(),
		GitTag:    v.GetGitTag(),
		BuildDate: v.GetBuildDate(),
		BuildTime: v.GetBuildTime(),
		BuildUser: v.GetBuildUser(),
	}
}

// version serves GET /version.
func (h *endpoints) version(w http.ResponseWriter, r *http.Request) {
	RespondJSON(w, r, h.versionModel())
}

// flags serves GET /flags.
func (h *endpoints) flags(w http.ResponseWriter, r *http.Request) {
	RespondJSON(w, r, map[string]any{"flags": h.flagMap()})
}

// flagMap returns a copy of the master's flags. It is never nil, so it encodes as a JSON object.
func (h *endpoints) flagMap() map[string]string {
	flags := map[string]string{}
	maps.Copy(flags, h.deps.Flags)
	return flags
}

// usage serves GET /usage: the response to GET_USAGE, for browsers.
func (h *endpoints) usage(w http.ResponseWriter, r *http.Request) {
	s, err := h.reader.read(r.Context())
	if err != nil {
		Fail(w, err)
		return
	}
	body, err := mesosjson.Marshal(Usage(s))
	if err != nil {
		Fail(w, err)
		return
	}
	httpserve.Respond(w, r, "application/json", body)
}
