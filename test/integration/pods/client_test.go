package pods

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// kube is a client of Kubernetes's API. It shares no code with the server, and follows no redirects.
type kube struct {
	t                        *testing.T
	server, namespace, token string
	user, password           string // used only if there is no token
	tls                      *tls.Config
}

// fromKubeconfig returns the client that `mezzo context kubeconfig` describes to a user. It runs the file's command for the token.
func fromKubeconfig(t *testing.T, user netns.Shell, flags string) kube {
	t.Helper()
	config := parse(t, user.Succeeds("mezzo context kubeconfig "+flags))
	k := kube{t: t, server: config.text("clusters.0.cluster.server"), namespace: config.text("contexts.0.context.namespace")}
	var authority []byte
	if err := json.Unmarshal([]byte(strconv.Quote(config.text("clusters.0.cluster.certificate-authority-data"))), &authority); err != nil {
		t.Fatal(err)
	}
	k.tls = trusting(authority)
	if k.token = config.text("users.0.user.token"); k.token == "" {
		line := config.join("users.0.user.exec.command") + " " + config.join("users.0.user.exec.args")
		for _, v := range config.list("users.0.user.exec.env") {
			line = v.text("name") + "=" + v.text("value") + " " + line
		}
		k.token = parse(t, user.Succeeds(line)).text("status.token")
	}
	return k
}

func trusting(authority []byte) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	return &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
}

// value is decoded JSON.
type value struct{ any }

func parse(t *testing.T, text string) (v value) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v.any); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return v
}

// at returns the part at a path such as "items.0.kind"; nil if there is none.
func (v value) at(path string) value {
	for name := range strings.SplitSeq(path, ".") {
		fields, _ := v.any.(map[string]any)
		list, _ := v.any.([]any)
		v.any = fields[name]
		if i, err := strconv.Atoi(name); err == nil && i < len(list) {
			v.any = list[i]
		}
	}
	return v
}

func (v value) text(path string) string {
	if part := v.at(path).any; part != nil {
		return fmt.Sprint(part)
	}
	return ""
}

// join returns a string, or the strings of a list with spaces between them.
func (v value) join(path string) string { return strings.Trim(v.text(path), "[]") }

func (v value) list(path string) (all []value) {
	list, _ := v.at(path).any.([]any)
	for _, one := range list {
		all = append(all, value{one})
	}
	return all
}

// open sends a request such as "GET pods/a". A path without a leading slash is in the namespace. A third word is the media type of
// the body, or without a body the one to accept.
func (k kube) open(request, body string) (*http.Response, error) {
	words := append(strings.Fields(request), "application/json")
	if words[1][0] != '/' {
		words[1] = "/api/v1/namespaces/" + k.namespace + "/" + words[1]
	}
	r, err := http.NewRequestWithContext(k.t.Context(), words[0], k.server+words[1], strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set(map[bool]string{true: "Accept", false: "Content-Type"}[body == ""], words[2])
	if r.URL.Query().Has("watch") { // as Spark's driver does
		r.Host = "leader.mesos:5050"
		r.Header.Set("Origin", "https://"+r.Host)
	}
	if k.token != "" {
		r.Header.Set("Authorization", "Bearer "+k.token)
	} else if k.user != "" {
		r.SetBasicAuth(k.user, k.password)
	}
	return (&http.Transport{TLSClientConfig: k.tls, DisableKeepAlives: true, ResponseHeaderTimeout: testenv.Timeout}).RoundTrip(r)
}

// try returns the status and the body of an answer, or 0 and the error.
func (k kube) try(request, body string) (int, string) {
	resp, err := k.open(request, body)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(text)
}

// must returns the body of an answer, which must have a status and contain some texts.
func (k kube) must(status int, request, body string, want ...string) string {
	k.t.Helper()
	got, text := k.try(request, body)
	if got != status {
		k.t.Fatalf("%s: got %d, want %d: %s", request, got, status, text)
	}
	for _, part := range want {
		if !strings.Contains(text, part) {
			k.t.Fatalf("%s: the answer lacks %s: %s", request, part, text)
		}
	}
	return text
}

// await repeats a GET until its answer has a status and contains a text, and returns that answer.
func (k kube) await(status int, path, want string) (text string) {
	k.t.Helper()
	done := false
	defer func() {
		if !done {
			k.t.Logf("the last answer: %s", text)
		}
	}()
	testenv.Until(k.t, fmt.Sprintf("%s has the status %d and %s", path, status, want), func() bool {
		var got int
		got, text = k.try("GET "+path, "")
		return got == status && strings.Contains(text, want)
	})
	done = true
	return text
}

// watch is an open watch.
type watch struct {
	t     *testing.T
	lines *testenv.Output
	ended chan struct{}
}

func (k kube) watch(path string) *watch {
	k.t.Helper()
	resp, err := k.open("GET "+path, "")
	if err != nil || resp.StatusCode != http.StatusOK {
		k.t.Fatalf("watch %s: %v, %v", path, resp, err)
	}
	w := &watch{k.t, &testenv.Output{}, make(chan struct{})}
	go func() {
		defer close(w.ended)
		defer resp.Body.Close()
		for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
			_, _ = w.lines.Write(append(bytes.Clone(lines.Bytes()), '\n')) // it can't fail
		}
	}()
	return w
}

// events returns a line for each event so far, with the values at some paths of its object. It leaves out repeated lines.
func (w *watch) events(paths ...string) (all []string) {
	for line := range strings.Lines(w.lines.String()) {
		event := parse(w.t, line)
		text := event.text("type")
		for _, path := range paths {
			text = strings.TrimSpace(text + " " + event.text("object."+path))
		}
		if len(all) == 0 || all[len(all)-1] != text {
			all = append(all, text)
		}
	}
	return all
}

// await waits for an event, given as its type and its object's name.
func (w *watch) await(event string) {
	w.t.Helper()
	testenv.Until(w.t, "a watch gets "+event, func() bool {
		return strings.Contains(strings.Join(w.events("metadata.name"), "\n")+"\n", event+"\n")
	})
}

func (w *watch) hasEnded() bool {
	select {
	case <-w.ended:
		return true
	default:
		return false
	}
}
