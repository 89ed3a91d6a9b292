package compose

import (
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"text/template"
	"text/template/parse"

	"github.com/compose-spec/compose-go/v2/types"

	"mezzo/api/mezzo/services/spec"
)

// Swarm fills in Go templates such as {{.Task.Slot}} for each task. Here the work is split. This file runs the
// template with what is known of the service, and leaves a placeholder of package spec for each value that differs
// between tasks. So those values can be inserted, but not computed with.

// swarmTemplate matches a template that refers to Swarm's data. Other templates, such as Traefik's {{ .Name }}, are
// meant for the program in the container, and stay as they are.
var swarmTemplate = sync.OnceValue(func() *regexp.Regexp {
	const (
		within = `\{\{(?:[^}]|\}[^}])*?`
		part   = `\.(?:Service|Task|Node)`
	)
	return regexp.MustCompile(strings.Join([]string{
		`(?:\{\{|` + within + `[^\w}])` + part + `[.)]`,                           // {{ .Task.Slot }}, {{ (.Task).Slot }}
		within + `(?:with|:=)\s*\$?` + part + `\b`,                                // {{ with .Task }}
		within + `\$\w+` + part + `\.(?:ID|Name|Slot|Hostname|Labels|Platform)\b`, // {{ $all.Task.Slot }}
	}, "|"))
})

func hasSwarmTemplate(text string) bool { return swarmTemplate().MatchString(text) }

// templateData is what a template can refer to.
type templateData struct {
	Service struct {
		ID, Name string
		Labels   map[string]string
	}
	Node templateNode
	Task templateTask
}

// templateNode and templateTask have a method for each value that is not known yet, so that its use is an error.
type (
	templateNode struct{ Platform templatePlatform }
	templateTask struct{}

	templatePlatform struct{ OS string }
)

var (
	errPerTask      = errors.New("it differs between tasks, so it must stand alone in its braces; compute with it in the container")
	errArchitecture = errors.New("agents don't report it; run `uname -m` in the container")
)

func (templateNode) ID() (string, error)               { return "", errPerTask }
func (templateNode) Hostname() (string, error)         { return "", errPerTask }
func (templateTask) ID() (string, error)               { return "", errPerTask }
func (templateTask) Name() (string, error)             { return "", errPerTask }
func (templateTask) Slot() (string, error)             { return "", errPerTask }
func (templatePlatform) Architecture() (string, error) { return "", errArchitecture }

// templateData returns what `docker stack deploy` would give the service's templates.
func (s *service) templateData() (d templateData) {
	d.Service.Name = s.project.Name + "_" + s.out.Name
	d.Service.ID = d.Service.Name
	d.Service.Labels = map[string]string{"com.docker.stack.namespace": s.project.Name, "com.docker.stack.image": s.task.Image.Name}
	maps.Copy(d.Service.Labels, s.deploy.Labels)
	d.Node.Platform.OS = "linux"
	return d
}

// runTemplate returns the result of a template, and whether that has placeholders.
func runTemplate(text string, data templateData) (result string, perTask bool, err error) {
	join := func(separator string, parts ...string) string { return strings.Join(parts, separator) }
	t, err := template.New("").Option("missingkey=error").Funcs(template.FuncMap{"join": join}).Parse(text)
	if err != nil {
		return "", false, err
	}
	placeholders := map[string]string{"{{.Task.Name}}": data.Service.Name + "." + spec.SlotPlaceholder + "." + spec.TaskPlaceholder}
	for _, p := range []string{spec.SlotPlaceholder, spec.TaskPlaceholder, spec.AgentPlaceholder, spec.HostPlaceholder} {
		placeholders[p] = p
	}
	for i, node := range t.Root.Nodes {
		if node.Type() != parse.NodeText && node.Type() != parse.NodeAction {
			return "", false, errors.New("if, with, range and template are not supported; write the value, or compute it in the container")
		}
		// String has one spelling for {{ .Task.Slot }}, {{- .Task.Slot -}} and so on.
		if p, ok := placeholders[strings.Replace(node.String(), "{{$.", "{{.", 1)]; ok {
			t.Root.Nodes[i] = &parse.TextNode{NodeType: parse.NodeText, Text: []byte(p)}
			perTask = true
		}
	}
	var out strings.Builder
	err = t.Execute(&out, data)
	return out.String(), perTask, err
}

// fill returns text with Swarm's templates filled in, and whether placeholders remain. what names the text in a
// refusal, after which the result is empty.
func (s *service) fill(key, what, text string) (result string, perTask bool) {
	if !hasSwarmTemplate(text) {
		return text, false
	}
	result, perTask, err := runTemplate(text, s.templateData())
	if err != nil {
		why := strings.NewReplacer(`executing "" at `, "", "error calling ", "", " in type compose.template", " in ").Replace(err.Error())
		if rest, ok := strings.CutPrefix(why, "template: "); ok {
			_, why, _ = strings.Cut(rest, " ") // the position
		}
		s.refuse(key, "the template in %s can't be filled in: %.200s", what, why)
		return "", false
	}
	s.adapt(key, "templates are filled in as in Swarm; Docker Compose would keep their text")
	return result, perTask
}

// variable returns a variable of the environment. secret is set if its value comes from outside the Compose files.
func (s *service) variable(name, value string, secret bool) spec.Variable {
	value, perTask := s.fill("environment", name, value)
	if secret && !perTask {
		return spec.Variable{Name: name, Secret: new(s.secret("env."+name, value, name+"="+value))}
	}
	// The scheduler fills in the placeholders, and it can't read secrets.
	has := func(password string) bool { return strings.Contains(value, password) }
	if secret && (LooksSecret(name, value) || slices.ContainsFunc(slices.Collect(maps.Values(s.passwords)), has)) {
		s.refuse("environment", "%s seems to have a password, but its template keeps it from being a secret; use two variables", name)
		return spec.Variable{Name: name}
	}
	if secret {
		s.warn("environment", "%s has a template, so it is no secret: anyone who may see the service sees its value", name)
	}
	return spec.Variable{Name: name, Value: value, Template: perTask}
}

// hasLogin reports whether text has something like the USER:PASSWORD@ of a URL.
func hasLogin(text string) bool {
	before, _, found := strings.Cut(text, "@")
	return found && strings.Contains(before, ":")
}

// hostname translates hostname and domainname.
func (s *service) hostname() {
	const key = "hostname"
	name, perTask := s.fill(key, key, s.in.Hostname)
	if !perTask {
		s.in.Hostname = name // It is a name of the service too.
	}
	s.option("domainname", "domainname", s.in.DomainName)
	added := len(s.task.Options)
	s.option(key, "hostname", spec.Identity{Slot: 1, Task: "task", Agent: "agent", Host: "host"}.Fill(name))
	if len(s.task.Options) > added {
		s.task.Options[added].Value = name
	}
}

// volumeName returns the name on the agents of a volume that the file defines under key. It is empty after a refusal.
func (s *service) volumeName(key string, def types.VolumeConfig) string {
	name, _ := s.fill("volumes", key+".name", def.Name)
	if strings.Contains(spec.ForSlot(name, 1), "{{") {
		s.translator.refuse(key+".name",
			"a volume outlives tasks and stays on its agent; use %s to give each replica its own", spec.SlotPlaceholder)
		return ""
	}
	if spec.PerReplica(name) {
		s.adapt("volumes", "each replica has its own volume %s, and stays on the agent of that volume", name)
	}
	return name
}

// checkOtherTemplates reports the templates in keys in which they are not filled in.
func (s *service) checkOtherTemplates() {
	in := &s.in
	texts := map[string][]string{
		"command": in.Command, "entrypoint": in.Entrypoint,
		"labels": slices.Collect(maps.Values(s.task.Labels)), "deploy.labels": slices.Collect(maps.Values(s.deploy.Labels)),
	}
	texts["user"], texts["working_dir"] = []string{in.User}, []string{in.WorkingDir}
	if in.HealthCheck != nil {
		texts["healthcheck.test"] = in.HealthCheck.Test
	}
	for key, values := range texts {
		if slices.ContainsFunc(values, hasSwarmTemplate) {
			s.adapt(key, "templates keep their text here, as in Swarm; they are filled in under environment")
		}
	}
	for key, values := range map[string][]string{"tmpfs": in.Tmpfs, "domainname": {in.DomainName}} {
		if slices.ContainsFunc(values, hasSwarmTemplate) {
			s.refuse(key, "templates are not filled in here; write the value")
		}
	}
}

// hasTemplateInPath reports whether a mount has a template anywhere but in the name of its volume.
func (s *service) hasTemplateInPath(v types.ServiceVolumeConfig) bool {
	texts := []string{v.Source, v.Target}
	if v.Volume != nil {
		texts = append(texts, v.Volume.Subpath)
	}
	if v.Type == types.VolumeTypeVolume {
		texts = slices.AppendSeq(texts, maps.Values(s.project.Volumes[v.Source].DriverOpts))
	}
	return slices.ContainsFunc(texts, hasSwarmTemplate)
}
