package master

import (
	"errors"
	"net/http"
	"time"

	"mezzo/access"
	"mezzo/access/enroll"
	"mezzo/access/guard"
	"mezzo/access/token"
	"mezzo/internal/errs"
)

// tokenLife is how long the token lasts that a caller gets when it logs in.
const tokenLife = 12 * time.Hour

// tokens returns the check of the tokens that the masters gave to callers; nil if the cluster
// has no authority, and so no tokens.
func tokens(r *enroll.Registrar) func(string) (access.Caller, error) {
	if r == nil {
		return nil
	}
	return func(text string) (access.Caller, error) {
		trust, err := r.Authority().Trust()
		if err != nil {
			return access.Caller{}, err
		}
		return token.Check(trust.TokenKeys, text, nil, time.Now())
	}
}

// login serves /login: a caller that has a password or a certificate gets a token, which agents accept too.
// A token gets no new one, so that a stolen token expires, and so does that of a login which was removed.
func (m *Master) login(w http.ResponseWriter, r *http.Request) {
	caller := guard.Caller(r.Context())
	_, _, password := r.BasicAuth()
	byConnection := r.Header.Get("Authorization") == "" && r.Method == http.MethodPost // others can make a program GET a URL
	if byConnection && caller.Principal == "" {
		// With the token, root of a master's machine can use all masters and agents.
		caller = access.Caller{Principal: guard.User(r), Level: access.Admin}
	}
	switch {
	case caller.Principal != "" && (password || byConnection):
		m.issueToken(w, r, caller, "", tokenLife)
	default:
		m.guard.Unauthorized(w, r, errors.New("send a principal and its secret, or a certificate that the master's credentials list"))
	}
}

// agentTokenLife is how long a token for one agent lasts. Clocks may differ by less than that.
const agentTokenLife = time.Hour

// maxHostBytes is the length of the longest host name.
const maxHostBytes = 253

// loginAtAgent serves /login/agent?host=H: a caller that has logged in gets a token that only the agent at H accepts.
func (m *Master) loginAtAgent(w http.ResponseWriter, r *http.Request) {
	switch caller, host := guard.Caller(r.Context()), r.URL.Query().Get("host"); {
	case caller.Principal == "":
		m.guard.Unauthorized(w, r, errors.New("send a token, or a principal and its secret"))
	case host == "" || len(host) > maxHostBytes:
		refuse(w, http.StatusBadRequest, "expecting ?host= with the name or address under which you call the agent")
	default:
		m.issueToken(w, r, caller, host, agentTokenLife)
	}
}

// maxLoginBytes bounds the body of a request with an ID token, which may list many groups.
const maxLoginBytes = 64 << 10

// loginOpenID serves /login/oidc. GET describes the provider, and POST exchanges one of its ID tokens for a
// token of the cluster.
func (m *Master) loginOpenID(w http.ResponseWriter, r *http.Request) {
	if m.deps.OpenID == nil {
		refuse(w, http.StatusBadRequest, "this cluster has no single sign-on: its masters run without --oidc_issuer")
		return
	}
	if r.Method != http.MethodPost {
		respondJSON(w, r, m.deps.OpenID.Client())
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxLoginBytes)
	if err := r.ParseForm(); err != nil || !r.PostForm.Has("id_token") {
		refuse(w, http.StatusBadRequest, "expecting a form with the field id_token, of at most %d bytes", maxLoginBytes)
		return
	}
	switch caller, err := m.deps.OpenID.Login(r.Context(), r.PostForm.Get("id_token")); {
	case errors.Is(err, errs.Unavailable):
		fail(w, err)
	case err != nil:
		m.guard.Unauthorized(w, r, err)
	default:
		m.issueToken(w, r, caller, "", tokenLife)
	}
}

// issueToken answers a login with a token for its caller. agent is that of token.Sign.
func (m *Master) issueToken(w http.ResponseWriter, r *http.Request, caller access.Caller, agent string, life time.Duration) {
	if m.deps.Registrar == nil {
		refuse(w, http.StatusBadRequest, "there are no tokens: this master runs open, without certificates")
		return
	}
	a := m.deps.Registrar.Authority()
	key, err := a.TokenKey()
	if err != nil {
		fail(w, err)
		return
	}
	expires := time.Now().Add(life)
	text, err := token.Sign(key, caller, agent, expires)
	if err != nil {
		fail(w, err)
		return
	}
	trust, err := a.Trust()
	if err != nil {
		fail(w, err)
		return
	}
	respondJSON(w, r, map[string]any{
		"principal": caller.Principal, "access": caller.Level, "token": text, "expires": expires.Unix(), "authority": trust.Roots,
	})
}
