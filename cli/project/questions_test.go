package project

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"mezzo/api/mezzo/services"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
)

// keyboard only shows that there is a terminal.
type keyboard struct{ cmdutil.Keyboard }

// deployment is one `mezzo up` of a file with the single service db, as far as its questions are concerned.
type deployment struct {
	service string // the keys of db besides its image
	environ string // a variable of the command's environment, besides SHELLED
	flag    string
	typed   string               // empty: there is no terminal
	diff    *services.Difference // nil: the plan creates db; without a Field, it changes nothing
	risk    string
}

// run returns the error of the questions.
func (c deployment) run(t *testing.T, preview io.Writer) error {
	dir := t.TempDir()
	dotenv := "LOCAL=laptop\nDB_PASSWORD='top secret'\nKEYCLOAK_HOST=example.org\nURL=db://app:hunter2@db\nARGS=\"--pass ${DB_PASSWORD}\"\n"
	if err := os.WriteFile(filepath.Join(dir, ".env"), []byte(dotenv), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := compose.Load(t.Context(), compose.Options{
		Dir: dir, Name: "shop", Files: []string{"-"}, Environ: append(strings.Fields(c.environ), "SHELLED=ci"),
		Stdin: strings.NewReader("services: {db: {image: db, " + c.service + `}, off: {image: "a${NONE}", profiles: [off]}}`),
		Stored: func(string) (map[string]compose.StoredVariable, error) {
			return map[string]compose.StoredVariable{"STORED": {}, "TAG": {Plain: true, Value: "1"}}, nil
		},
	})
	if err != nil || file.Count(compose.Refused) > 0 {
		t.Fatalf("got %v, with the notes %v", err, file)
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	AddQuestionFlags(flags)
	flags.Bool("allow-public", false, "")
	strict := flags.Bool("strict", false, "")
	if err := flags.Parse(strings.Fields(c.flag)); err != nil {
		t.Fatal(err)
	}
	u := upper{d: cmdutil.Deps{Stdin: strings.NewReader(c.typed), Stderr: io.Discard}, file: file, strict: *strict}
	u.answers = &Answers{flags: flags, preview: preview}
	if c.typed != "" {
		u.d.Keyboard = keyboard{}
	}
	change := services.Change{Service: "db", Action: services.Create}
	if c.diff != nil && c.diff.Field == "" {
		change.Action = services.Unchanged
	} else if c.diff != nil {
		change.Action, change.Differences = services.Update, []services.Difference{*c.diff}
	}
	for range 2 { // A second plan must not ask again.
		plan := &services.Plan{Changes: []services.Change{change}, Risks: strings.Fields(c.risk)}
		if err := u.answers.settle(t.Context(), u.d, u.questions(t.Context(), plan, services.Source{})...); err != nil {
			return err
		}
	}
	return nil
}

func TestFlagsForMissingBuildFiles(t *testing.T) {
	missing := func() *compose.Result {
		return &compose.Result{Notes: []compose.Note{{Service: "web", Key: "build", Question: true}}}
	}
	if u := (upper{file: missing(), rebuild: true}); u.checkBuildFiles() == nil {
		t.Error("--build goes on without the files")
	}
	if u := (upper{file: missing(), noBuild: true}); u.checkBuildFiles() != nil || len(u.file.Notes) > 0 {
		t.Errorf("--no-build leaves the questions %v", u.file.Notes)
	}
}

func TestQuestions(t *testing.T) {
	secret := func(next string) *services.Difference {
		return &services.Difference{Field: "env.A", Old: services.SecretValue, New: next}
	}
	changed, newImage, idle := secret(services.SecretChanged), &services.Difference{Field: "image", Old: "a", New: "b"}, &services.Difference{}
	env := func(value string) string { return `environment: {A: "` + value + `"}` }
	const public = `command: "db --pass '${DB_PASSWORD}'"`
	for name, c := range map[string]struct {
		deployment
		want string // a part of the error; empty if the deployment goes on
	}{
		"a secret from .env":          {deployment{service: env("${LOCAL}"), diff: changed}, "from a file on this machine"},
		"a secret from an env file":   {deployment{service: "env_file: .env", diff: changed}, "add --yes"},
		"a secret, partly from .env":  {deployment{service: env("${STORED}:${LOCAL}"), diff: changed}, "add --yes"},
		"a secret, agreed":            {deployment{service: env("${LOCAL}"), diff: changed, flag: "--yes --strict"}, ""},
		"a secret, with another flag": {deployment{service: env("${LOCAL}"), diff: changed, flag: "--same-project"}, "add --yes"},
		"a secret, typed yes":         {deployment{service: env("${LOCAL}"), diff: changed, typed: "yes\n"}, ""},
		"a secret, typed no":          {deployment{service: env("${LOCAL}"), diff: changed, typed: "no\n"}, "nothing has changed"},
		"a secret from the cluster":   {deployment{service: env("a:${STORED}"), diff: changed, typed: "no\n"}, ""},
		"a pipeline's secret":         {deployment{service: env("${STORED}:${SHELLED}"), diff: changed}, ""},
		"a pipeline's bare secret":    {deployment{service: "environment: [A]", environ: "A=ci", diff: changed}, ""},
		"a pipeline's, with --strict": {deployment{service: env("${SHELLED}"), diff: changed, flag: "--strict"}, "--strict changes no secret"},
		"a person's environment":      {deployment{service: env("${SHELLED}"), diff: changed, typed: "no\n"}, "nothing has changed"},
		"an empty part of a secret":   {deployment{service: env("${SHELLED}:${B}"), environ: "B=", diff: changed}, "lose a part"},
		"an empty secret":             {deployment{service: env("${B}"), environ: "B=", diff: secret(`""`)}, "become empty"},
		"a default":                   {deployment{service: env("${B:-dev}"), diff: secret("dev")}, "from the Compose file"},
		"a secret that nothing sets":  {deployment{service: "environment: [A]", diff: secret("")}, "be removed"},
		"a secret that .env lacks":    {deployment{service: "env_file: .env", diff: secret("")}, "be removed"},
		"a deleted secret":            {deployment{service: "init: true", diff: secret("")}, ""},
		"a new secret":                {deployment{service: env("${LOCAL}")}, ""},

		"an unset variable":        {deployment{service: env("${B}")}, "${B}: not set"},
		"an unset variable, again": {deployment{service: env("${B}"), diff: newImage}, ""},
		"an overridden variable":   {deployment{service: env("${TAG}"), environ: "TAG=2", diff: idle}, "the cluster's value counts"},
		"an equal variable":        {deployment{service: env("${TAG}"), environ: "TAG=1", diff: idle}, ""},

		"a public password":         {deployment{service: public, flag: "--yes"}, "add --allow-public"},
		"a public password, agreed": {deployment{service: public, flag: "--allow-public"}, ""},
		"a public password, again":  {deployment{service: public, diff: newImage}, ""},
		"a new public password":     {deployment{service: public, diff: &services.Difference{Field: "command"}}, "DB_PASSWORD"},
		"a password within another": {deployment{service: `entrypoint: "db ${ARGS}"`}, "DB_PASSWORD"},
		"a URL in a label":          {deployment{service: `labels: {a: "${URL}"}`}, "the value of URL"},
		"a password in a check":     {deployment{service: `healthcheck: {test: "ping ${DB_PASSWORD}"}`}, "DB_PASSWORD"},
		"a host name in a label":    {deployment{service: `labels: {a: "${KEYCLOAK_HOST}"}`}, ""},

		"a missing build": {deployment{service: "build: ./gone"}, "agents pull db"},
		"a role":          {deployment{service: "deploy: {placement: {constraints: [node.role == worker]}}"}, "no roles"},
		"a risk":          {deployment{service: "init: true", risk: "loss"}, "loss; to go on, add --yes"},
		"two flags":       {deployment{service: public, risk: "loss"}, "add --allow-public --yes"},
	} {
		t.Run(name, func(t *testing.T) {
			err := c.run(t, nil)
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got the error %v, want one with %q", err, c.want)
			}
			var shown strings.Builder
			if err := c.run(t, &shown); err != nil || c.want != "" && !strings.Contains(shown.String(), "Question: ") {
				t.Errorf("a dry run got the error %v, and has printed %q", err, shown.String())
			}
		})
	}
}
