package core

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// These verbs are for stories about the answers to requests.
//
//	given LINE…               performs a line, which must not be refused, and passes a minute. It shows nothing. Its `up` leaves data
//	plan [OPTION…] SERVICE…   repeats its line, and shows the answer to a dry run of `up`
//	ask [OPTION…] SERVICE…    like plan, but shows only the questions
//	submit [OPTION…] SERVICE…   the same, but not as a dry run
//	try VERB [SERVICE] [OPTION…], do VERB [SERVICE] [OPTION…]   likewise for a command
//	claims_kept               shows the removed services whose claims are stored, and the projects whose directories are
//	stored_pattern WORD       the records get a pattern that exceeds a bound in place of the word, as from an older release
//	list_versions SERVICE FIELD…   of each api.Version
//
// The options of a file are prune=1, id=, keep=SERVICE+… and external=VOLUME. Those of a command are replicas=, version=, volume=,
// force=1, if=REVISION, and agent=HOST, with host= and port= if its address is another.
// Both have project=, user=, and show=FIELD for a field of the api.Plan or for "rewrites".
//
// These keys describe a service:
//
//	mount=SOURCE:TARGET[:ro|SUBPATH]   SOURCE is a volume, a /path of the host, an nfs/export, or empty for an anonymous volume
//	tmpfs=TARGET[:OPTIONS]             a tmpfs
//	cmd=WORD | entry=WORD              its command and its entrypoint
//	resolved=IMAGE                     the client has found that the image "tag" stands for this one
//	publish=NUMBER:TARGET[:udp]        0 leaves the number to the scheduler
//	fails_over | may_repeat            x-mezzo.failover; x-mezzo.at_most_once: false
func init() {
	addVerbs(map[string]verb{
		"given":  (*world).given,
		"plan":   func(w *world, args []string) { w.requestFile("plan", args) },
		"ask":    func(w *world, args []string) { w.requestFile("ask", args) },
		"submit": func(w *world, args []string) { w.requestFile("submit", args) },
		"try":    func(w *world, args []string) { w.requestCommand("try", args) },
		"do":     func(w *world, args []string) { w.requestCommand("do", args) },
		"claims_kept": func(w *world, _ []string) {
			isOther := func(key string) bool { return !strings.HasPrefix(key, "claims/") && !strings.HasPrefix(key, "origin/") }
			w.print("claims: %v", slices.DeleteFunc(sorted.Keys(w.records), isOther))
		},
		"stored_pattern": func(w *world, args []string) {
			for key, value := range w.records {
				w.records[key] = []byte(strings.ReplaceAll(string(value), args[0], "(?i)[B-\U0001e942]"))
			}
			w.failover(0)
		},
		"list_versions": func(w *world, args []string) {
			printEach(w, "version", w.core.Versions("p", args[0]), args[1:])
		},
	})
	serviceKeys["mount"] = func(s *spec.Service, value string) { s.Task.Mounts = append(s.Task.Mounts, parseMount(value)) }
	serviceKeys["tmpfs"] = func(s *spec.Service, value string) {
		s.Task.Options = append(s.Task.Options, spec.Option{Key: "tmpfs", Value: value})
	}
	serviceKeys["resolved"] = func(s *spec.Service, value string) { s.Task.Image.Resolved = digestOf(value) }
	serviceKeys["cmd"] = func(s *spec.Service, value string) { s.Task.Command = []string{value} }
	serviceKeys["entry"] = func(s *spec.Service, value string) { s.Task.Entrypoint = []string{value} }
	serviceKeys["fails_over"] = func(s *spec.Service, _ string) { s.Task.Failover = true }
	serviceKeys["may_repeat"] = func(s *spec.Service, _ string) { s.AtMostOnce = new(false) }
	serviceKeys["host_network"] = func(s *spec.Service, _ string) { s.Task.NetworkMode = spec.HostNetwork }
	serviceKeys["publish"] = func(s *spec.Service, value string) {
		parts := strings.Split(value, ":")
		port := spec.Port{Published: must(strconv.Atoi(parts[0])), Target: must(strconv.Atoi(parts[1])), UDP: len(parts) > 2}
		s.Task.Ports = append(s.Task.Ports, port)
	}
}

func parseMount(text string) spec.Mount {
	parts := strings.Split(text+":", ":")
	m := spec.Mount{Kind: spec.VolumeMount, Source: parts[0], Target: parts[1], ReadOnly: parts[2] == "ro"}
	if !m.ReadOnly {
		m.Subpath = parts[2]
	}
	switch export, isNFS := strings.CutPrefix(m.Source, "nfs/"); {
	case isNFS:
		m.Kind, m.Source = spec.ShareMount, "nfs:nas:/"+export
	case m.Source == "":
		m.Kind = spec.AnonymousMount
	case m.Source[0] == '/':
		m.Kind = spec.HostMount
	}
	return m
}

func (w *world) given(line []string) {
	shown := len(w.log)
	if line[0] == "up" {
		line = append([]string{"up", "data=leave"}, line[1:]...)
	}
	w.play(line)
	if slices.ContainsFunc(w.log[shown:], func(text string) bool { return strings.HasPrefix(text, "refused") }) {
		w.fatalf("%q is refused", line)
	}
	w.pass(time.Minute)
	w.log = w.log[:shown]
}

func (w *world) requestFile(verb string, args []string) {
	w.print("> %s %s", verb, strings.Join(args, " "))
	first := slices.IndexFunc(args, func(arg string) bool { return !strings.Contains(arg, "=") })
	_, options := split(args[:first])
	sub := submission(options["project"], strings.Split(strings.Join(args[first:], " "), ",")...)
	sub.ID, sub.Prune, sub.Keep = options["id"], options["prune"] != "", strings.Split(options["keep"], "+")
	if name := options["external"]; name != "" {
		sub.Project.Volumes = []spec.Volume{{Name: name, External: true}}
	}
	sub.Data, sub.Source = parseChoice(options["data"]), sourceOf(options["commit"])
	if dir, instance, _ := strings.Cut(options["dir"], ":"); dir != "" {
		sub.Origin = &api.Origin{Host: "desk", Dir: dir, Instance: instance != ""}
	}
	sub = w.complete(sub)
	plan, rewrites, err := w.core.Plan(sub)
	if verb == "ask" {
		plan = api.Plan{Questions: plan.Questions}
	}
	if verb == "submit" {
		plan, err = w.core.Submit(w.now, sub, state.Author{Name: options["user"]})
	}
	w.printAnswer(plan, err, rewrites, options["show"])
}

func (w *world) requestCommand(verb string, args []string) {
	w.print("> %s %s", verb, strings.Join(args, " "))
	words, options := split(args)
	cmd := api.Command{
		Scope: api.Scope{Project: cmp.Or(options["project"], "p"), Service: strings.Join(words[1:], "")}, Verb: api.Verb(words[0]),
		Version: must(strconv.ParseUint(cmp.Or(options["version"], "0"), 10, 64)),
		Release: must(strconv.ParseUint(cmp.Or(options["release"], "0"), 10, 64)),
		Volume:  options["volume"], Force: options["force"] != "", DryRun: verb == "try", Data: parseChoice(options["data"]),
	}
	if n, ok := options["replicas"]; ok {
		cmd.Replicas = new(must(strconv.Atoi(n)))
	}
	if n, ok := options["if"]; ok {
		cmd.IfRevision = new(must(strconv.ParseUint(n, 10, 64)))
	}
	rewrites := w.core.CommandRewrites(cmd)
	var plan api.Plan
	var err error
	switch {
	case cmd.Verb == api.UseVolume:
		m := w.machine(options["agent"])
		port := int32(must(strconv.Atoi(cmp.Or(options["port"], "5051"))))
		plan, err = w.core.UseVolume(w.now, cmd, volumes.Place{Agent: m.id, Disk: m.diskID(), Host: cmp.Or(options["host"], m.host), Port: port})
	case cmd.DryRun:
		plan, err = w.core.PlanCommand(cmd)
	default:
		plan, err = w.core.Command(w.now, cmd, state.Author{Name: options["user"]})
	}
	w.printAnswer(plan, err, rewrites, options["show"])
}

// printAnswer shows a refusal with its class, or else the plan, or only what the option "show" names.
func (w *world) printAnswer(plan api.Plan, err error, rewrites []proposal.Rewrite, show string) {
	w.wake = w.now
	var refusal *proposal.Refusal
	switch {
	case errors.As(err, &refusal):
		w.print("refused (%v): %v", refusal.Class, err)
	case show == "rewrites":
		printEach(w, "rewrites", rewrites, []string{"Service", "Earlier.Spec.Task.Image.Name"})
	case show != "":
		w.print("%s", w.fields(plan, []string{show}))
	default:
		w.printPlan(plan, err)
	}
}
