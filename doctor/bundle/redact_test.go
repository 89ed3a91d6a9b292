package bundle

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"strings"
	"testing"

	"mezzo/doctor"
	"mezzo/doctor/survey"
)

// Each text has the word canary in its secret, and the word "kept" outside it.
var secretTexts = []string{
	"kept --join=mezzo-agent-aaaaaaaaaaaaaaaaaaaaaaaaaa-canaryaaaaaaaaaaaaaaaaaaaa",
	"MEZZO-MASTER-AAAAAAAAAAAAAAAAAAAAAAAAAA-CANARYAAAAAAAAAAAAAAAAAAAA kept",
	"eyJhbGciOiJFZERTQSJ9.canary.canary kept",
	"Authorization: Bearer canary-canary kept",
	"Authorization: Basic canarycanary== kept",
	"-----BEGIN EC PRIVATE KEY-----\ncanary+/\ncanary==\n-----END EC PRIVATE KEY----- kept",
	"zk://user:canary@kept:2181/mesos",
	"zk://user:can/ary@kept:2181/mesos",
	"get https://ann:p@canary@kept/file: refused",
	`Get "https://kept/file?X-Amz-Credential=canary&X-Amz-Signature=canary": EOF`,
	`Launch of command "redis-server --requirepass \"canary\"" in image "kept" failed`,
	"DB_PASSWORD=canary kept",
	`api_key="canary canary" kept`,
	`{"auths": {"kept": {"auth": "canary"}}}`,
	`{"password":"a\"canary","user":"kept"}`,
}

// TestRedact checks each text as it is, and as both handlers of slog quote it.
func TestRedact(t *testing.T) {
	var texts []string
	log := func(args ...any) {
		var plain, structured bytes.Buffer
		slog.New(slog.NewTextHandler(&plain, nil)).Info("x", args...)
		slog.New(slog.NewJSONHandler(&structured, nil)).Info("x", args...)
		texts = append(texts, plain.String(), structured.String())
	}
	for _, text := range secretTexts {
		quoted, _ := json.Marshal(text)
		texts = append(texts, text, string(quoted))
		log("err", text)
	}
	log(slog.Group("flags", "executor_environment_variables", `{"A":"canary", "B":"\"canary"}`, "port", "kept"))
	for _, text := range texts {
		got := string(Redact([]byte(text)))
		leaks := strings.Contains(strings.ToLower(got), "ary")
		if leaks || !strings.Contains(got, "kept") || json.Valid([]byte(got)) != json.Valid([]byte(text)) {
			t.Errorf("%s\nbecame %s", text, got)
		}
	}
}

func TestRedactKeepsOtherText(t *testing.T) {
	const text = `mezzo-agent.service: get a token: refused flags.authenticate_http_readonly=true url=http://h:5050/state ann@example.com`
	if got := string(Redact([]byte(text))); got != text {
		t.Errorf("got %s", got)
	}
}

func TestHostileNameIsNoPath(t *testing.T) {
	dir := dirOf(&survey.Target{Daemon: doctor.Daemon{Role: doctor.Agent, Name: "/../../etc\n", Addr: "h:1"}})
	if dir != "agent-_.._.._etc_-h_1" {
		t.Errorf("got %q", dir)
	}
}

func TestLastLinesAreWhole(t *testing.T) {
	if got := lastLines([]byte("password=" + strings.Repeat("x", maxLogBytes) + "\nlast\n")); string(got) != "last\n" {
		t.Errorf("got %.20q", got)
	}
}
