package pods

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net/http"
	"strings"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/teams"
	"mezzo/orchestrator/pods/history"
	"mezzo/orchestrator/pods/object"
	"mezzo/orchestrator/pods/translate"
)

// A driver's token is mezzo-driver/TEAM/POD/SECRET. The pod's record has its hash. The guard does not know such tokens, so every
// other path of every master and agent refuses them.
const tokenPrefix = "mezzo-driver/"

func newToken(pod *object.Object) (token string, hash []byte) {
	token = tokenPrefix + pod.Metadata.Namespace + "/" + pod.Metadata.Name + "/" + rand.Text()
	sum := sha256.Sum256([]byte(token))
	return token, sum[:]
}

// driver returns the pod to which token belongs, or nil if there is no such pod or the pod has ended.
func (t *term) driver(token string) *history.Revision {
	parts := strings.SplitN(strings.TrimPrefix(token, tokenPrefix), "/", 3)
	n := t.find(parts[0])
	if n == nil || len(parts) < 3 {
		return nil
	}
	pod, sum := n.get(object.Key{Kind: object.Pod, Name: parts[1]}), sha256.Sum256([]byte(token))
	if pod == nil || subtle.ConstantTimeCompare(pod.Launch.TokenHash, sum[:]) != 1 || pod.Object.Status.Ended() {
		return nil
	}
	return pod
}

// driverLogin is the result of Front's check of a driver's token.
type driverLogin struct {
	term   *term // nil if this master could not check the token
	token  string
	pod    *object.Object            // nil if the token is not valid
	claims map[string]object.Binding // those of pod
}

type driverKey struct{}

// Front prepares a request and its answer before the master's guard sees them. It returns no request if it has answered.
func (s *Server) Front(w http.ResponseWriter, r *http.Request) (http.ResponseWriter, *http.Request) {
	if r.Method == http.MethodGet && r.URL.Query().Has("watch") {
		if r.Header.Get("Upgrade") != "" {
			w.WriteHeader(http.StatusOK) // Spark's client tries a WebSocket first. After this status it watches over plain HTTP.
			return w, nil
		}
		if r.Header.Get("Origin") != "" {
			r = asPlainWatch(r)
		}
	}
	return &statusWriter{ResponseWriter: w, request: r}, s.readToken(r)
}

// readToken returns r as the guard must see it if r has one of the two kinds of token that only this API accepts.
func (s *Server) readToken(r *http.Request) *http.Request {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return r
	}
	if credentials, ok := strings.CutPrefix(token, services.SecretTokenPrefix); ok {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Basic "+credentials) // so the guard checks and throttles it like any password
		return r
	}
	if !strings.HasPrefix(token, tokenPrefix) {
		return r
	}
	// Unless the token is valid, the request is anonymous. A follower then forwards it with its token.
	login, caller := &driverLogin{term: s.current.Load(), token: token}, access.Caller{}
	ctx := r.Context()
	if login.term != nil {
		if pod := login.term.driver(token); pod != nil {
			login.pod, caller = pod.Object, callerOf(pod.Launch.Creator)
			login.claims = pod.Launch.Claims
			ctx = guard.PaidBy(ctx, caller, pod.Object.Metadata.Namespace)
		}
	}
	return r.WithContext(context.WithValue(guard.ActingAs(ctx, caller), driverKey{}, login))
}

// asPlainWatch returns the watch of Spark's client without two leftovers of its attempt at a WebSocket.
func asPlainWatch(r *http.Request) *http.Request {
	r = r.Clone(r.Context())
	// The guard would take the client for a browser. The header protects nothing here: a page whose name an attacker has
	// pointed at this master sends none with a GET.
	r.Header.Del("Origin")
	// The client would hand each bookmark to Spark as a pod, and Spark would crash.
	query := r.URL.Query()
	query.Del("allowWatchBookmarks")
	r.URL.RawQuery = query.Encode()
	return r
}

// check returns an error unless the token is valid now. d is nil for a request without a driver's token.
func (d *driverLogin) check() error {
	switch {
	case d == nil:
		return nil
	case d.term == nil || d.term.ctx.Err() != nil:
		return errNotLeading()
	case d.pod == nil || d.term.driver(d.token) == nil:
		return errNoDriver()
	}
	return nil
}

func errNoDriver() error {
	return object.Refuse(http.StatusUnauthorized, "the token is not that of a driver, or its pod has ended")
}

// checkJob refuses a token if the job of its pod has ended. Call check first. The pod's status is not enough: the token's
// holder can keep the runner too busy to update that status.
func (d *driverLogin) checkJob(ctx context.Context) error {
	if d == nil {
		return nil
	}
	team := d.pod.Metadata.Namespace
	job, err := d.term.jobs(access.Caller{Principal: teams.Principal(team)}).OneOff(ctx, team, translate.JobID(d.pod))
	if errors.Is(err, errs.NotFound) || err == nil && !job.Ended.IsZero() {
		return errNoDriver()
	}
	return err
}

// checkTask keeps a driver from using its creator's permissions for the agents' archives and for shared storage, except for the image
// and the mounts that the driver has itself.
func (d *driverLogin) checkTask(t *spec.Task) error {
	if d == nil {
		return nil
	}
	if strings.HasPrefix(t.Image.Name, "file:") && t.Image.Name != d.pod.Spec.Containers[0].Image {
		return object.Refuse(http.StatusForbidden, "a driver can't use a file of the agent as an image; use `mezzo image push`")
	}
	own := translate.Shares(d.pod, d.claims)
	for _, m := range t.Mounts {
		if m.Kind == spec.ShareMount && !translate.Covers(own, m) {
			return object.Refuse(http.StatusForbidden, "a driver's pods can mount only what the driver mounts; "+
				"give the mount at %.200s the claim, the subPath and the readOnly of a mount of pod %s, or mount all of %s writable there",
				m.Target, d.pod.Metadata.Name, m.Source)
		}
	}
	return nil
}

// checkChange refuses a driver's change of a claim. Otherwise the driver would choose the storage of other members' pods.
func (d *driverLogin) checkChange(next *history.Revision) error {
	if d != nil && next != nil && next.Object.Kind == object.VolumeClaim {
		return object.Refuse(http.StatusForbidden, "a driver's token can't create, change or delete a claim; use a member's account")
	}
	return nil
}

// sign notes in the record of a new object, or of a config map with new data, that a driver has written it.
func (d *driverLogin) sign(l *history.Launch) {
	switch {
	case d == nil:
	case !l.ByDriver:
		l.ByDriver, l.Driver = true, d.pod.Metadata.UID
	case l.Driver != d.pod.Metadata.UID:
		l.Driver = ""
	}
}
