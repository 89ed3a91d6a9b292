package guard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"mezzo/access"
	"mezzo/access/channel"
	"mezzo/access/directory"
	"mezzo/access/guesses"
	"mezzo/api/errs"
	"mezzo/api/mezzo/audit"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/web"
	"mezzo/internal/httpserve"
	"mezzo/internal/loglevel"
)

// Config contains an operator's settings for access to a server. The zero Config lets everybody
// in, as Mesos does by default.
type Config struct {
	// Login selects the areas in which callers must log in. In the other areas they may log in.
	Login Logins
	// Credentials is the path of the credentials file. It may be empty.
	Credentials string
	// Level is the access level of logins that have none in the credentials file. It is empty in an open cluster.
	Level access.Level
	// Rules are the ACLs: JSON, or the path of a file, with or without "file://" before it.
	// If it is empty, there are no rules.
	Rules string
	// FilesImported is true if Deps.Cluster has the content of Credentials and Rules, as on a master with
	// certificates. The guard then only validates them.
	FilesImported bool
	// Hosts lists names of this server in addition to the machine's host name. Browsers may reach
	// the server only by those names, by localhost or by an IP address.
	Hosts []string
	// JSONP allows answers that any web site can read through a script tag.
	JSONP bool
}

// Logins has a field for each area of an API, which is true if callers have to log in there.
type Logins struct{ Read, Write, Schedulers, Executors bool }

// required reports whether callers have to log in to use the area.
func (l Logins) required(a access.Area) bool {
	switch a {
	case access.Read:
		return l.Read
	case access.Write:
		return l.Write
	case access.Schedulers:
		return l.Schedulers
	case access.Executors:
		return l.Executors
	default:
		return false
	}
}

// Deps are the dependencies of a Guard.
type Deps struct {
	Log   *slog.Logger
	Audit *slog.Logger // gets a line for each entry of the audit trail; nil: Log does
	Trail Trail        // gets the entries for the cluster's trail; may be nil
	// Source returns the client's address if a master has passed a request on, and otherwise "". It may be nil.
	Source func(*http.Request) string
	// Token verifies a bearer token and returns its caller. If it is nil, tokens are not accepted.
	Token func(text string) (access.Caller, error)
	// Cluster provides the cluster's logins and rules. It is nil on a server that has only its own files.
	Cluster Cluster
}

// Guard authenticates and authorizes the HTTP requests to a master or agent. The server calls Serve
// for each handler, and handlers call Allow for permissions that depend on the request's body.
// All methods are safe for concurrent use.
type Guard struct {
	cfg         Config                            // never changed after New
	deps        Deps                              // likewise
	lines       *slog.Logger                      // Deps.Audit, or its default
	browsers    browserCheck                      // refuses the requests of other web sites
	credentials *watchedFile[*access.Credentials] // nil if there is no credentials file
	rules       *watchedFile[*access.Rules]       // nil unless the ACLs come from a file
	inlineRules *access.Rules                     // nil unless the ACLs are given inline
	policy      atomic.Pointer[policyCache]       // the last result of Policy
	holdings    Holdings                          // nil unless Attach was called
	onRelease   []func(team string) error         // see OnRelease

	clients, agents throttle // count wrong secrets: those sent to this server, and those that agents ask about
}

// New checks the configuration and reads its files.
//
// Errors: errs.Invalid naming the flag.
func New(cfg Config, d Deps) (*Guard, error) {
	g := &Guard{cfg: cfg, deps: d, clients: throttle{counter: guesses.New()}, agents: throttle{counter: guesses.New()}}
	g.lines = d.Audit
	if d.Audit == nil {
		g.lines = d.Log.With("component", "audit")
	}
	for _, name := range cfg.Hosts {
		g.browsers.hosts = append(g.browsers.hosts, hostOf(name))
	}
	if name, err := os.Hostname(); err == nil {
		short, _, _ := strings.Cut(name, ".")
		g.browsers.hosts = append(g.browsers.hosts, hostOf(name), hostOf(short))
	}
	var err error
	if cfg.Credentials != "" {
		parse := func(text []byte) (*access.Credentials, error) { return access.ParseCredentials(text, cfg.Level) }
		if g.credentials, err = watchFile(pathOf(cfg.Credentials), parse, d.Log); err != nil {
			return nil, fmt.Errorf("credentials: %w", err)
		}
		if info, err := os.Stat(pathOf(cfg.Credentials)); err == nil && info.Mode().Perm()&0o077 != 0 {
			d.Log.Warn("other users of this machine can read the credentials; run chmod 600 on the file", "path", cfg.Credentials)
		}
	} else if d.Token == nil && (cfg.Login.Read || cfg.Login.Write || cfg.Login.Schedulers) {
		return nil, fmt.Errorf("callers have to log in, but there are no accounts: set credentials: %w", errs.Invalid)
	}
	parseRules := func(text []byte) (*access.Rules, error) {
		rules, err := access.ParseRules(text)
		if err == nil {
			LogRootGrants(d.Log, rules)
		}
		return rules, err
	}
	switch rules := strings.TrimSpace(cfg.Rules); {
	case strings.HasPrefix(rules, "{"):
		g.inlineRules, err = parseRules([]byte(rules))
	case rules != "":
		g.rules, err = watchFile(pathOf(rules), parseRules, d.Log)
	}
	if err != nil {
		return nil, fmt.Errorf("acls: %w", err)
	}
	if cfg.FilesImported {
		g.credentials, g.rules, g.inlineRules = nil, nil, nil
	}
	return g, nil
}

func pathOf(flag string) string { return strings.TrimPrefix(flag, "file://") }

type callerKey struct{}

// Caller returns the caller that Enter stored in a request's context, or the zero Caller.
func Caller(ctx context.Context) access.Caller {
	c, _ := ctx.Value(callerKey{}).(access.Caller)
	return c
}

type accountKey struct{}

// Account returns the account that pays for the request with this context; see access.Policy.Account. For a member of several
// teams, it changes when Guard.Team or Guard.Owner finds the team that the request is about.
func Account(ctx context.Context) string {
	if account, ok := ctx.Value(accountKey{}).(*atomic.Pointer[string]); ok {
		return *account.Load()
	}
	return ""
}

// Enter authenticates a request, and checks that the caller has the login and the permission that
// endpoint p requires. It returns the request with the caller in its context. If a check fails,
// Enter writes the error response and returns nil.
func (g *Guard) Enter(w http.ResponseWriter, r *http.Request, p access.Path) *http.Request {
	r = g.withOrigin(r)
	if err := g.browsers.check(r); err != nil {
		g.refuse(w, r, access.Caller{}, http.StatusForbidden, err.Error())
		return nil
	}
	if !g.cfg.JSONP && r.URL.Query().Has("jsonp") {
		g.refuse(w, r, access.Caller{}, http.StatusForbidden,
			"jsonp lets any web site read the answer; start this server with --allow_jsonp to permit it")
		return nil
	}
	r = g.browsers.markForeignHost(r)
	c, err := g.Login(r)
	if err != nil {
		if name, _, ok := r.BasicAuth(); ok {
			g.IntendLogin(r, name, "password", "")
		}
		g.Unauthorized(w, r, err)
		return nil
	}
	account := &atomic.Pointer[string]{}
	account.Store(new(accountOf(r.Context(), g.Policy(), c, r.Header.Get(teams.Header))))
	r = r.WithContext(context.WithValue(context.WithValue(r.Context(), callerKey{}, c), accountKey{}, account))
	if !g.LoggedIn(w, r, p.Area) {
		return nil
	}
	if p.Need != (access.Need{}) && !g.Allow(w, r, p.Need) {
		return nil
	}
	return r
}

var (
	errNoLogin = errors.New("you have to log in: send the header Authorization with a principal and its secret (curl -u), " +
		"or run mezzo login")
	errBadLogin      = errors.New("wrong user name or secret")
	errNoTokens      = errors.New("this server does not accept tokens")
	errUnknownScheme = errors.New("expecting Basic or Bearer in the header Authorization")
)

// Login identifies the caller of r, or returns the zero Caller for an anonymous request. It uses the
// Authorization header. Without that header, a server that restricts access also accepts a
// certificate from the site's authority, or a trusted local user such as root.
//
// A wrong login is an error, even on paths that require none. But if the server neither has
// credentials nor requires logins, two kinds of caller count as anonymous:
//   - Those with a wrong login, as in Mesos.
//   - Those with a container's token. Executors always send theirs, and must not end up with fewer
//     permissions than anonymous callers.
func (g *Guard) Login(r *http.Request) (access.Caller, error) {
	if c, ok := r.Context().Value(actingKey{}).(access.Caller); ok {
		return c, g.checkCurrent(r.Context(), c)
	}
	header := r.Header.Get("Authorization")
	authDisabled := g.cfg.Credentials == "" && g.cfg.Login == (Logins{})
	if header == "" {
		if authDisabled && g.deps.Cluster == nil && g.cfg.Rules == "" { // nothing is restricted, so the identity is irrelevant
			return access.Caller{}, nil
		}
		if c, ok := g.loginByCertificate(r); ok {
			return c, g.checkCurrent(r.Context(), c)
		}
		if user := User(r); user != "" {
			return access.Caller{User: user, Level: access.Admin}, nil
		}
		return access.Caller{}, nil
	}
	c, err := g.loginByHeader(r, header)
	if err == nil {
		err = g.checkCurrent(r.Context(), c)
	}
	if (err != nil || c.Container != nil) && authDisabled {
		return access.Caller{}, nil
	}
	return c, err
}

// loginByCertificate returns the caller that logs in with a certificate of the site's own authority. A connection can
// outlive its certificate, so each request checks the date.
func (g *Guard) loginByCertificate(r *http.Request) (access.Caller, bool) {
	c := channel.From(r.Context()).SiteCertificate
	if c == nil || time.Now().After(c.NotAfter) {
		return access.Caller{}, false
	}
	name := c.Subject.CommonName
	if cluster := g.deps.Cluster; cluster != nil && cluster.Await(r.Context()) == nil {
		if a := cluster.View().Accounts[name]; a.Certificate {
			return access.Caller{Principal: name, Level: cmp.Or(a.Level, g.cfg.Level), Generation: a.Generation}, true
		}
	}
	if g.credentials == nil {
		return access.Caller{}, false
	}
	return g.credentials.get().LoginByCertificate(name)
}

// User returns the name of the local user that sent r if the server trusts that user as an
// administrator, and "" otherwise. It also returns "" for requests with proxy headers, because the
// connection then identifies the proxy and not the real caller, and for those that Enter has found to name a foreign host.
func User(r *http.Request) string {
	if hasForeignHost(r) {
		return ""
	}
	for _, name := range []string{"Forwarded", "Via", "X-Forwarded-For", "X-Real-Ip"} {
		if r.Header.Get(name) != "" {
			return ""
		}
	}
	return channel.From(r.Context()).User()
}

// loginByHeader authenticates the value of an Authorization header, which is either Bearer or Basic.
func (g *Guard) loginByHeader(r *http.Request, header string) (access.Caller, error) {
	scheme, text, _ := strings.Cut(header, " ")
	switch {
	case strings.EqualFold(scheme, "Bearer") && g.deps.Token != nil:
		return g.deps.Token(strings.TrimSpace(text))
	case strings.EqualFold(scheme, "Bearer"):
		return access.Caller{}, errNoTokens
	case !strings.EqualFold(scheme, "Basic"):
		return access.Caller{}, errUnknownScheme
	}
	principal, secret, ok := r.BasicAuth()
	if !ok || g.credentials == nil && g.deps.Cluster == nil {
		return access.Caller{}, errBadLogin
	}
	return g.CheckPassword(r, principal, secret)
}

// LoggedIn returns true if the caller of r has logged in, or if the area requires no login. Otherwise it writes
// the error response.
func (g *Guard) LoggedIn(w http.ResponseWriter, r *http.Request, a access.Area) bool {
	if !g.cfg.Login.required(a) || Caller(r.Context()) != (access.Caller{}) {
		return true
	}
	err := errNoLogin
	if hasForeignHost(r) && channel.From(r.Context()).User() != "" {
		err = fmt.Errorf("you have to log in, because %w", unknownHost(r))
	}
	g.Unauthorized(w, r, err)
	return false
}

// Requires reports whether callers have to log in to use an area.
func (g *Guard) Requires(a access.Area) bool { return g.cfg.Login.required(a) }

// HasPasswords reports whether the server can check the secrets of principals.
func (g *Guard) HasPasswords() bool { return g.credentials != nil || g.deps.Cluster != nil }

// Allow reports whether the caller of r has all the permissions in needs. If not, it writes the error response.
func (g *Guard) Allow(w http.ResponseWriter, r *http.Request, needs ...access.Need) bool {
	policy, c := g.Policy(), Caller(r.Context())
	if err := g.checkCurrent(r.Context(), c); err != nil { // the login may have ended while the body arrived
		g.Unauthorized(w, r, err)
		return false
	}
	if refusals := policy.Refusals(c, needs); len(refusals) > 0 {
		g.refuse(w, r, c, http.StatusForbidden, refusals[0]) // the others could describe an object that the caller may not see
		return false
	}
	return true
}

// LogLevel returns the handler for /logging/toggle. Any caller that passed Enter may read the log level; changing
// it requires SetLogLevel, and is recorded in the audit log.
func (g *Guard) LogLevel(l *loglevel.Level) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if loglevel.Changes(r) && (!g.LoggedIn(w, r, access.Write) || !g.Allow(w, r, access.Need{Action: access.SetLogLevel})) {
			return
		}
		if loglevel.Serve(w, r, l) {
			g.AuditLeaderless(r, audit.OK, audit.Do("set", "log-level", "").With("level", r.URL.Query().Get("level")))
		}
	}
}

// Unauthorized answers a request whose login is missing or wrong. The status is 401, or 429 after too many wrong logins,
// or 503 if the server can't check the login now, or 403 for an account that a restore has locked.
func (g *Guard) Unauthorized(w http.ResponseWriter, r *http.Request, err error) {
	if e := (ThrottledError{}); errors.As(err, &e) {
		w.Header().Set("Retry-After", strconv.Itoa(e.Seconds))
		g.refuse(w, r, access.Caller{}, http.StatusTooManyRequests, err.Error())
		return
	}
	if errors.Is(err, errs.Unavailable) {
		w.Header().Set("Retry-After", "1")
		g.refuse(w, r, access.Caller{}, http.StatusServiceUnavailable, errs.Text(err))
		return
	}
	scheme := "Basic"
	if r.Header.Get(web.KeyHeader) != "" { // the web page has a form, so the browser must not show its own
		scheme = "Bearer"
	} else if errors.Is(err, directory.ErrUnconfirmed) { // 401 would tell a command that its token has ended, and that a login helps
		g.refuse(w, r, access.Caller{}, http.StatusForbidden, errs.Text(err))
		return
	}
	w.Header().Set("WWW-Authenticate", scheme+` realm="mezzo"`)
	g.refuse(w, r, access.Caller{}, http.StatusUnauthorized, errs.Text(err))
}

// Forbid answers a request that its caller may not make, and records the refusal.
func (g *Guard) Forbid(w http.ResponseWriter, r *http.Request, format string, args ...any) {
	g.refuse(w, r, Caller(r.Context()), http.StatusForbidden, fmt.Sprintf(format, args...))
}

// refuse answers a request and records the refusal.
func (g *Guard) refuse(w http.ResponseWriter, r *http.Request, c access.Caller, status int, why string) {
	g.auditRefusal(r, c, status, why)
	httpserve.Refuse(w, status, "%s", why)
}

// remoteHost returns the client's address without the port.
func remoteHost(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return host
}
