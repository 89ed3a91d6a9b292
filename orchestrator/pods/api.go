package pods

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mezzo/refusal"
	"mezzo/api/mezzo/services"
	"mezzo/client"
	"mezzo/internal/httpserve"
	"mezzo/orchestrator/pods/object"
)

const jsonType = "application/json"

// maxParameters limits a query. A request keeps its parameters while it lasts, and each takes far more memory than its text.
const maxParameters = 32

// request is an authorized request for the objects of one kind in one namespace.
type request struct {
	*namespace
	w      http.ResponseWriter
	r      *http.Request
	query  url.Values
	key    object.Key // its Name is empty for all objects of the kind
	caller access.Caller
	driver *driverLogin // nil unless the caller has sent a driver's token
	// jobChecked is when a GET last checked the job of driver.
	jobChecked time.Time
}

// ServeHTTP serves services.PodsPrefix and the paths below it. The request must have passed Front, and then the master's guard.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	err := s.serve(w, r)
	if err == nil {
		return
	}
	status := statusOf(err)
	switch status.Code {
	case http.StatusServiceUnavailable, http.StatusTooManyRequests:
		w.Header().Set("Retry-After", "1") // nothing has changed
	case http.StatusUnauthorized, http.StatusForbidden:
		s.guard.AuditRefusal(r, status.Message)
	}
	answer(w, status.Code, encodeRefusal(r, *status))
}

// statusOf returns an error in Kubernetes's form.
func statusOf(err error) *object.Status {
	if status, ok := errors.AsType[*object.Status](err); ok {
		return status
	}
	if refused, ok := errors.AsType[*client.Error](err); ok && refused.Status >= http.StatusBadRequest {
		return object.Refuse(refused.Status, "%.2000s", refused.Message)
	}
	return object.Refuse(httpserve.Status(refusal.Own, err), "%s", errs.Text(err))
}

func answer(w http.ResponseWriter, code int, text []byte) {
	w.Header().Set("Content-Type", jsonType)
	w.Header().Set("Content-Length", fmt.Sprint(len(text)))
	w.WriteHeader(code)
	_, _ = w.Write(text) // the client is gone
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) error {
	if strings.Count(r.URL.RawQuery, "&") >= maxParameters {
		return object.Refuse(http.StatusBadRequest, "a request can have %d parameters", maxParameters)
	}
	driver, _ := r.Context().Value(driverKey{}).(*driverLogin)
	if err := driver.check(); err != nil {
		return err
	}
	c, action := guard.Caller(r.Context()), access.ManageServices
	if r.Method == http.MethodGet {
		action = access.ViewServices
	}
	if c == (access.Caller{}) && (s.guard.Requires(access.Read) || action == access.ManageServices && s.guard.Requires(access.Write)) {
		return object.Refuse(http.StatusUnauthorized, "you have to log in: `mezzo context kubeconfig` writes a file with your credentials, "+
			"and a pod gets a token with serviceAccountName: %s", services.DriverAccount)
	}
	path := strings.TrimSuffix(strings.TrimPrefix(r.URL.Path, services.PodsPrefix), "/")
	if path == "/openapi/v2" && r.Method == http.MethodGet {
		// kubectl asks for this before it applies a kind that /openapi/v3 lacks. An empty body is the protobuf of a document without
		// schemas. kubectl then names the missing kind; after a 404 it would only suggest --validate=false.
		w.Header().Set("Content-Type", "application/octet-stream")
		return nil
	}
	if page := discoveryPage(path); page != nil && r.Method == http.MethodGet {
		answer(w, http.StatusOK, object.Encode(page))
		return nil
	}
	team, key, part, err := parsePath(path)
	if err != nil {
		return err
	}
	if driver != nil && team != driver.pod.Metadata.Namespace {
		return object.Refuse(http.StatusForbidden, "a driver's token is only for its own namespace, %s", driver.pod.Metadata.Namespace)
	}
	if _, err := s.guard.Team(r, team); err != nil {
		return err
	}
	if err := s.authorize(c, action, team); err != nil {
		return err
	}
	if key.Kind == "" {
		return serveNamespace(w, r, team)
	}
	t := s.current.Load()
	if t == nil {
		return errNotLeading()
	}
	n, done, err := t.open(team)
	if err != nil {
		return err
	}
	defer done()
	if r.Method == http.MethodGet { // for other methods, request.body checks the job once the body has arrived
		if err := driver.checkJob(r.Context()); err != nil {
			return err
		}
	}
	q := &request{namespace: n, w: w, r: r, query: r.URL.Query(), key: key, caller: c, driver: driver, jobChecked: time.Now()}
	return q.dispatch(part)
}

func (s *Server) authorize(c access.Caller, a access.Action, team string) error {
	if d := s.guard.Policy().Decide(c, access.OnTeam(a, team)); !d.Allowed {
		return object.Refuse(http.StatusForbidden, "%s", d.Refusal())
	}
	return nil
}

// serveNamespace confirms that a namespace exists. kubectl asks for the namespace whenever an object is missing, and would
// otherwise report the namespace as missing instead of the object.
func serveNamespace(w http.ResponseWriter, r *http.Request, team string) error {
	if r.Method != http.MethodGet {
		return object.Refuse(http.StatusMethodNotAllowed, "a namespace is a team; an admin changes it with `mezzo team`")
	}
	answer(w, http.StatusOK, object.Encode(object.Object{
		Kind: "Namespace", APIVersion: "v1", Metadata: object.Meta{Name: team}, Status: object.PodStatus{Phase: "Active"},
	}))
	return nil
}

// parsePath splits /api/v1/namespaces/TEAM[/RESOURCE[/NAME[/PART]]].
func parsePath(path string) (team string, key object.Key, part string, err error) {
	const supported = "mezzo has only pods, configmaps, persistentvolumeclaims and headless services, in one namespace at a time; " +
		"see docs/guides/pods.md"
	rest, ok := strings.CutPrefix(path, "/api/v1/namespaces/")
	parts := append(strings.SplitN(rest, "/", 4), "", "", "")
	i := slices.IndexFunc(object.Kinds(), func(k object.Kind) bool { return k.Resource() == parts[1] })
	switch {
	case strings.Contains(path, "/networkpolicies"):
		err = object.Refuse(http.StatusNotFound, "mezzo does not support networkpolicies: a team's pods reach each other, and no others do. "+
			"For Spark, set spark.kubernetes.driver.pod.excludedFeatureSteps=org.apache.spark.deploy.k8s.features.NetworkPolicyFeatureStep")
	case ok && rest != "" && rest == parts[0]:
		return rest, key, "", nil
	case !ok || i < 0 || parts[0] == "":
		err = object.Refuse(http.StatusNotFound, "%.200s is not supported: %s", path, supported)
	case parts[3] != "" && (parts[3] != "log" && parts[3] != "status" || object.Kinds()[i] != object.Pod):
		err = object.Refuse(http.StatusNotFound, "%s/%.50s is not supported; `mezzo exec` and `mezzo port-forward` reach a pod's task",
			parts[1], parts[3])
	default:
		return parts[0], object.Key{Kind: object.Kinds()[i], Name: parts[2]}, parts[3], nil
	}
	return "", key, "", err
}

// dispatch serves the request. part is what follows the object's name in the path.
func (q *request) dispatch(part string) error {
	switch method, named := q.r.Method, q.key.Name != ""; {
	case part == "log" && method == http.MethodGet:
		return q.log()
	case method != http.MethodGet && (part != "" || q.key.Kind == object.Event):
	case method == http.MethodGet && q.isTrue("watch"):
		return q.watch()
	case method == http.MethodGet && named:
		return q.read()
	case method == http.MethodGet:
		return q.readAll()
	case method == http.MethodDelete:
		return q.inLane(q.delete)
	case method == http.MethodPost && !named, method == http.MethodPut && named, method == http.MethodPatch && named:
		return q.inLane(q.write)
	}
	return object.Refuse(http.StatusMethodNotAllowed, "%.20s is not allowed at this path", q.r.Method)
}

func (q *request) isTrue(parameter string) bool {
	return q.query.Has(parameter) && !slices.Contains([]string{"false", "0"}, strings.ToLower(q.query.Get(parameter)))
}

// discoveryPage returns the description of the API that clients read at a path, or nil.
func discoveryPage(path string) any {
	type fields = map[string]any
	switch path {
	case "/version": // that of the kube-apiserver with which test/integration/pods compares the answers
		return fields{
			"major": "1", "minor": "34", "gitVersion": "v1.34.0+mezzo", "gitCommit": "", "gitTreeState": "", "buildDate": "",
			"goVersion": "", "compiler": "", "platform": "",
		}
	case "/api":
		return fields{"kind": "APIVersions", "versions": []string{"v1"}, "serverAddressByClientCIDRs": []string{}}
	case "/apis":
		return fields{"kind": "APIGroupList", "apiVersion": "v1", "groups": []string{}}
	case "/openapi/v3":
		return fields{"paths": fields{"api/v1": fields{"serverRelativeURL": "/openapi/v3/api/v1"}}}
	case "/openapi/v3/api/v1": // kubectl learns from this that the server checks the fields, and then needs no schema
		paths := fields{}
		for _, k := range object.Kinds() {
			paths["/api/v1/namespaces/{namespace}/"+k.Resource()+"/{name}"] = fields{"patch": fields{
				"x-kubernetes-group-version-kind": fields{"group": "", "version": "v1", "kind": k},
				"parameters":                      []fields{{"name": "fieldValidation", "in": "query"}},
			}}
		}
		return fields{"openapi": "3.0.0", "paths": paths, "components": fields{"schemas": fields{}}}
	case "/api/v1":
		resource := func(k object.Kind, part, verbs string, more fields) fields {
			one := fields{"name": k.Resource() + part, "singularName": "", "namespaced": true, "kind": k, "verbs": strings.Fields(verbs)}
			maps.Copy(one, more)
			return one
		}
		named := func(k object.Kind, verbs, short string, categories ...string) fields {
			singular := strings.ToLower(string(k))
			return resource(k, "", verbs, fields{"singularName": singular, "shortNames": []string{short}, "categories": categories})
		}
		const verbs = "create delete deletecollection get list patch update watch"
		all := []fields{
			named(object.ConfigMap, verbs, "cm"), named(object.Event, "get list watch", "ev"), named(object.VolumeClaim, verbs, "pvc"),
			named(object.Pod, verbs, "po", "all"), named(object.Service, verbs, "svc", "all"),
			resource(object.Pod, "/log", "get", nil), resource(object.Pod, "/status", "get", nil),
		}
		return fields{"kind": "APIResourceList", "groupVersion": "v1", "resources": all}
	}
	return nil
}
