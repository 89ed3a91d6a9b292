package join

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"
)

// checkBlog checks the columns of the blog's table, and the version that its web servers show.
func (r *reader) checkBlog(columns, version string) {
	r.t.Helper()
	const header = "mezzo exec blog/db psql -U postgres --csv -c 'table posts' </dev/null"
	if got := strings.TrimSpace(r.ann.run(header)); got != columns {
		r.t.Errorf("the table has the columns %q, want %q", got, columns)
	}
	r.await(r.ann, "curl -fsS http://h1:8082", map[string]int{"^version " + version + "\n": 1})
}

// migration checks that each deployment changes the schema, and that a failed migration keeps the new web servers from starting.
func (r *reader) migration() {
	r.open("migration", "compose.yaml", "schema.sql")
	r.play("first")
	r.checkBlog("id", "1")
	r.play("second")
	r.checkBlog("id,title", "2")

	servers := r.processes("^httpd .*3000")
	r.play("mistake")
	r.playWithCode("fail", 1)
	if now := r.processes("^httpd .*3000"); now != servers {
		r.t.Errorf("the web servers were %q before the failed migration, and are %q", servers, now)
	}
	r.checkBlog("id,title", "2")
	r.play("fix")
	r.checkBlog("id,title,author", "3")
}

// gitLabScript returns the commands of a job of the recipe's .gitlab-ci.yml.
func (r *reader) gitLabScript(job string) string {
	var file map[string]struct {
		Before []string `yaml:"before_script"`
		Script []string `yaml:"script"`
	}
	must(r.t, yaml.Unmarshal([]byte(r.block(".gitlab-ci.yml")), &file))
	return strings.Join(append(file["default"].Before, file[job].Script...), "\n")
}

// gitHubScript returns the commands of those steps of the recipe's workflow that run for an event.
func (r *reader) gitHubScript(event string) (script string) {
	var file struct {
		Jobs map[string]struct{ Steps []struct{ If, Run string } }
	}
	must(r.t, yaml.Unmarshal([]byte(r.block("deploy.yml")), &file))
	for _, step := range file.Jobs["mezzo"].Steps {
		if step.If == "" || step.If == "github.event_name == '"+event+"'" {
			script += step.Run + "\n"
		}
	}
	return script
}

// pipeline runs the jobs of both CI systems, each in a new home with a copy of the blog's files. A preview must change nothing, and
// a deployment must start the commit's version.
func (r *reader) pipeline() {
	blog := r.hosts[""]
	r.open("pipeline")
	token := strings.Fields(r.play("token"))[0]
	blog.run("mezzo context ca >authority.crt")
	runner := r.addMachine("runner")
	run := func(commit, script string, code int, want string) {
		r.t.Helper()
		m := runner
		m.env += fmt.Sprintf("export HOME=$(mktemp -d -p ~) DEPLOY_TOKEN=%s CI_COMMIT_SHA=%s GITHUB_SHA=%[2]s; ", token, commit)
		m.says("cp ../laptop/migration/* ~; cd\n"+script, code, want)
	}
	const columns, breakFile = "id,title,author", "sed -i s/DB_PASSWORD/MISSING/ compose.yaml\n"
	deployed := "3"
	for _, ci := range []struct{ commit, preview, deploy string }{
		{"4", r.gitLabScript("preview"), r.gitLabScript("deploy")},
		{"5", r.gitHubScript("pull_request"), r.gitHubScript("push")},
	} {
		run(ci.commit, breakFile+ci.preview, 1, "MISSING")
		run(ci.commit, ci.preview, 0, "~ web")
		r.checkBlog(columns, deployed)
		run(ci.commit, ci.deploy, 0, "")
		deployed = ci.commit
		r.checkBlog(columns, deployed)
	}
	r.ann.run("mezzo down -p blog")
}
