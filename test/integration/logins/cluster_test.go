package logins

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// cluster is a closed `mezzo local`. Its agent has no files, so it knows only what the master sends.
type cluster struct {
	*native.Cluster
	master, agent string // base URLs
}

func start(t *testing.T, args ...string) cluster {
	t.Helper()
	c := native.Start(t, args...)
	return cluster{c, "http://" + c.Master, "http://" + c.Agents[0]}
}

// auth is the value of an Authorization header.
type auth string

// root sends no header. The servers trust the test's user.
const root auth = ""

func basic(principal, secret string) auth {
	return auth("Basic " + base64.StdEncoding.EncodeToString([]byte(principal+":"+secret)))
}

// open sends a POST, or a GET if body is nil. header has pairs of names and values.
func (a auth) open(ctx context.Context, client *http.Client, url string, body io.Reader, header ...string) (*http.Response, error) {
	method := http.MethodPost
	if body == nil {
		method = http.MethodGet
	}
	req, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return nil, err
	}
	if a != root {
		req.Header.Set("Authorization", string(a))
	}
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	return client.Do(req)
}

// try sends a POST, or a GET if body is empty, and returns the response. status is 0 if there is none.
func (a auth) try(t *testing.T, client *http.Client, url, body string, header ...string) (status int, text string) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	var in io.Reader
	if body != "" {
		in = strings.NewReader(body)
	}
	resp, err := a.open(ctx, client, url, in, header...)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(answer)
}

// send is like try without TLS.
func (a auth) send(t *testing.T, url, body string, header ...string) (status int, text string) {
	return a.try(t, http.DefaultClient, url, body, header...)
}

// must is like send for a request that must succeed.
func (a auth) must(t *testing.T, url, body string) string {
	t.Helper()
	status, text := a.send(t, url, body)
	if status/100 != 2 {
		t.Fatalf("%s %s: %d %s", url, body, status, text)
	}
	return text
}

// field returns a string at the top of a JSON object.
func field(t *testing.T, text, name string) string {
	t.Helper()
	var object map[string]any
	if err := json.Unmarshal([]byte(text), &object); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	value, _ := object[name].(string)
	return value
}

func (c cluster) user(t *testing.T) native.User { return native.NewUser(t, c.Master) }

// login returns a user who has run `mezzo login`.
func (c cluster) login(t *testing.T, principal, secret string) native.User {
	t.Helper()
	u := c.user(t)
	u.Typing(secret+"\n").Must(t, "login", "--master="+c.Master,
		"--ca_cert="+filepath.Join(c.Dir, "w/master/identity/authority.crt"), principal)
	return u
}

// runningContainer starts a task as root, waits until it runs, and returns the ID of its container.
func (c cluster) runningContainer(t *testing.T, name string) (id string) {
	t.Helper()
	return c.runningContainerWith(t, name, "--image="+c.Image)
}

// runningContainerWith is like runningContainer with the given flags of `mezzo run`.
func (c cluster) runningContainerWith(t *testing.T, name string, flags ...string) (id string) {
	t.Helper()
	args := slices.Concat([]string{"run", "-d", "--name=" + name}, flags, []string{"--", "sh", "-c", "echo canary-output; sleep 1000"})
	task := c.user(t).Must(t, args...)
	testenv.Until(t, "the task runs", func() bool {
		var answer struct {
			Tasks []struct {
				State    string
				Statuses []struct {
					Status struct {
						ID struct{ Value string } `json:"container_id"`
					} `json:"container_status"`
				}
			}
		}
		if c.Get(t.Context(), c.master+"/tasks?task_id="+task, &answer) != nil || len(answer.Tasks) == 0 {
			return false
		}
		for _, s := range answer.Tasks[0].Statuses {
			id = s.Status.ID.Value
		}
		return answer.Tasks[0].State == "TASK_RUNNING"
	})
	return id
}

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
