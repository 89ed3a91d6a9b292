package lint

import (
	"slices"
	"strings"
	"testing"
)

// layers lists the top folders from the highest to the lowest, as the picture in docs/architecture.md shows them. A
// package may import its own top folder and those of lower layers. So master, orchestrator and agent can't import each other.
var layers = [][]string{
	{"test"},
	{"cmd", "packaging"},
	{"cli"},
	{"gateway", "backup", "doctor", "ui"},
	{"master", "orchestrator", "agent"},
	{"allocator", "containerizer", "client", "uploads"},
	{"access"},
	{"replog", "images", "isolator", "network"},
	{"internal"},
	{"api"},
}

// importRule restricts the packages in and below dir further. Within this module, they may import only each
// other, the allowed packages, and those of api and internal. If several rules match a package, the one with the
// longest dir applies.
type importRule struct {
	dir     string
	allowed []string // "x" allows the package x, "x/..." also all below it
	reason  string   // printed when a test fails
}

var importRules = []importRule{
	{"access", nil, "authorization is independent of the server that uses it"},
	{"allocator", nil, "allocation is independent of the master and the network"},
	{"master", []string{"access/...", "allocator/...", "replog/...", "client/election"},
		"the master never reaches into agents or their containers"},
	{"master/core", []string{"master/constraint", "master/ended", "master/framework", "master/maintenance", "master/offer", "master/operation",
		"master/policy", "master/presence", "master/proof", "master/registry", "master/roster", "master/routing", "master/validation",
		"master/workload", "master/vacancy", "allocator/..."},
		"the master's decisions are pure: no shell, no storage"},
	{"master/loop", []string{"master/core", "master/gate", "master/metrics", "master/outbox", "master/registry", "master/vault"},
		"the loop is independent of the servers that call it"},
	{"master/httpapi", []string{"master/loop", "master/core", "master/metrics", "master/offer", "master/operation", "master/outbox",
		"master/policy", "master/registry", "master/roster", "master/validation", "master/vault", "master/workload",
		"master/maintenance", "master/routing", "access/...", "allocator"},
		"handlers reach the cluster through the loop, and know neither the port nor the log"},
	{"replog/paxos", nil, "the protocol core knows neither the disk nor the network"},
	{"agent", []string{"access/...", "containerizer/...", "images/...", "isolator/...", "network/...", "client/election", "client/repository"},
		"the agent must not depend on the allocator or the log"},
	{"containerizer", []string{"isolator/...", "images/...", "network/..."}, "containers are independent of the log"},
	{"client", nil, "clients get the public API and nothing private"},
	{"client/election", nil, "agents import leader detection, so it must not pull in the clients or the log"},
	{"client/repository", []string{"access/authority"}, "it needs only the certificates of the agents that store repositories"},
	{"client/inprocess", []string{"access", "access/guard", "client"}, "it only passes requests to a handler, as a known caller"},
	{"client/libmesos", []string{"client/...", "replog", "replog/state"}, "the legacy drivers only adapt the Go libraries"},
	{"orchestrator", []string{"access", "access/guard", "client/...",
		"containerizer/dockerrun", "network/dns/zone", "replog/state"},
		"the orchestrator is a framework, so it reaches the master through the public API alone"},
	{"orchestrator/pods", []string{"access", "access/guard", "client/...", "replog/state"},
		"pods reach the master and its jobs through the public API alone"},
	{"gateway/views", []string{"access", "access/guard", "client", "client/inprocess",
		"master/core", "master/policy", "master/workload"},
		"the read API sees the master's snapshots and its public API, and changes nothing"},
	{"gateway", []string{"access/...", "master/core", "master/httpapi"},
		"the gateway has only what the master's API hands to it"},
	{"gateway/machines", []string{"access", "access/guard", "client", "client/inprocess"},
		"a machine is removed through the public API alone, with the caller's permissions"},
	{"gateway/dailyusage", []string{"access", "access/guard", "master/core", "replog/state"},
		"the sums of usage come from the agents, and need only the master's snapshots"},
	{"gateway/audit", []string{"access", "access/authority", "access/channel", "access/guard", "master/core", "replog/state"},
		"the audit trail stores what the guards report, and changes nothing else"},
	{"gateway/frameworkstate", []string{"access", "access/guard", "replog/state"}, "the state of a framework is opaque to the cluster"},
	{"orchestrator/webhooks", []string{"access", "access/authority", "access/guard", "replog/state"},
		"webhooks get only alerts, so they can't send what a task has printed"},
	{"orchestrator/certificates", []string{"access/authority", "replog/state"},
		"certificates need only the list of names, and their keys reach no other part of the orchestrator"},
	{"uploads", []string{"access/...", "replog/state"},
		"the store of uploads runs beside the master, and knows neither it nor containerd"},
	{"backup", []string{"access/...", "uploads", "master/history", "master/registry", "replog/..."},
		"a backup knows what masters store, but neither their loop nor the services"},
	{"backup/repository", []string{"access/...", "client/repository", "replog/state"},
		"the keys and places of snapshots know neither the master nor the services"},
	{"doctor/bundle", []string{"doctor", "doctor/survey"},
		"a bundle has no access to the state of masters and agents, which contains secrets"},
	{"cli", []string{"client/...", "containerizer/dockerrun", "doctor", "doctor/bundle", "doctor/survey"},
		"user commands use the public HTTP API alone"},
	{"cli/clusterfile", []string{"cli/...", "client/...", "access", "access/password"}, "a file is applied through the public HTTP API alone"},
	{"cli/internal/clusterspec", []string{"access", "cli/internal/amount"}, "a plan makes no requests"},
	{"cli/internal/output", nil, "formatting makes no requests"},
	{"cli/masterlog", []string{"cli/internal/...", "client/...", "master/registry", "replog/..."},
		"the log is read and repaired without a running master"},
	{"cli/setup", []string{"access/authority", "access/enroll", "access/socket", "client/..."},
		"a machine is set up through the daemons' files and ports alone"},
	{"test/e2e", []string{"test/...", "client/...", "images/imagetest/..."}, "end-to-end tests see the product from outside"},
}

// layerOf returns the top folder of the package in dir, and its index in layers, or -1.
func layerOf(dir string) (top string, layer int) {
	top, _, _ = strings.Cut(dir, "/")
	return top, slices.IndexFunc(layers, func(folders []string) bool { return slices.Contains(folders, top) })
}

// TestLayers checks that each import between top folders runs downward.
func TestLayers(t *testing.T) {
	for _, p := range packages(t) {
		top, layer := layerOf(p.relPath())
		if layer < 0 {
			t.Errorf("the top folder %s is in no layer: move %s into one of the others", top, p.relPath())
			continue
		}
		for _, imp := range p.Imports {
			dir, inModule := strings.CutPrefix(imp, module+"/")
			if other, otherLayer := layerOf(dir); inModule && other != top && otherLayer <= layer {
				t.Errorf("%s imports %s, but %s is not below %s: see docs/architecture.md", p.relPath(), dir, other, top)
			}
		}
	}
}

// allows reports whether dir matches one of the patterns in allowed.
func allows(allowed []string, dir string) bool {
	for _, m := range allowed {
		base, recursive := strings.CutSuffix(m, "...")
		base = strings.TrimSuffix(base, "/")
		if dir == base || recursive && (base == "" || strings.HasPrefix(dir, base+"/")) {
			return true
		}
	}
	return false
}

// ruleFor returns the most specific rule for the package in dir, or false if there is none.
func ruleFor(dir string) (importRule, bool) {
	best, found := importRule{}, false
	for _, rule := range importRules {
		if (dir == rule.dir || strings.HasPrefix(dir, rule.dir+"/")) && len(rule.dir) >= len(best.dir) {
			best, found = rule, true
		}
	}
	return best, found
}

// TestImportRules checks that every package obeys its import rule, if it has one.
func TestImportRules(t *testing.T) {
	for _, p := range packages(t) {
		rule, ok := ruleFor(p.relPath())
		if !ok {
			continue
		}
		allowed := append([]string{rule.dir + "/...", "api/...", "internal/..."}, rule.allowed...)
		for _, imp := range p.Imports {
			if dir, inModule := strings.CutPrefix(imp, module+"/"); inModule && !allows(allowed, dir) {
				t.Errorf("%s imports %s, but may import only %s: %s", p.relPath(), dir, strings.Join(allowed, " "), rule.reason)
			}
		}
	}
}

// TestCommandPackages checks that the packages of the commands import each other only where one command performs another.
func TestCommandPackages(t *testing.T) {
	shared := []string{"cli/internal/...", "cli/builder", "cli/compose", "cli/engine", "cli/origin", "cli/tunnel"}
	performs := map[string][]string{
		"cli/project":  {"cli/logs", "cli/task", "cli/volume"}, // up shows logs, stop kills tasks, and down removes volumes
		"cli/describe": {"cli/logs"},                           // it shows the output of a failed check
		"cli/run":      {"cli/project"},                        // `mezzo run SERVICE` starts the service's dependencies
	}
	for _, p := range packages(t) {
		if !strings.HasPrefix(p.relPath(), "cli/") {
			continue
		}
		allowed := slices.Concat(shared, performs[p.relPath()])
		for _, imp := range p.Imports {
			if dir := strings.TrimPrefix(imp, module+"/"); allows([]string{"cli/..."}, dir) && !allows(allowed, dir) {
				t.Errorf("%s imports %s: move what they share below cli/internal", p.relPath(), dir)
			}
		}
	}
}

// TestOrchestratorShell checks that the parts of the orchestrator's shell import each other only in the order of the table in
// orchestrator/doc.go, and that no other package below the orchestrator imports them. It also checks that the HTTP handlers
// can't build a team's core.
func TestOrchestratorShell(t *testing.T) {
	shell := []string{
		"orchestrator", "orchestrator/httpapi", "orchestrator/tenant", "orchestrator/cluster", "orchestrator/eventlog", "orchestrator/budget",
	}
	for _, p := range packages(t) {
		own := slices.Index(shell, p.relPath())
		for _, imp := range p.Imports {
			dir := strings.TrimPrefix(imp, module+"/")
			switch other := slices.Index(shell, dir); {
			case own >= 0 && dir == "orchestrator/core" && p.relPath() != "orchestrator/tenant":
				t.Errorf("%s imports %s: only orchestrator/tenant may hold a team's core", p.relPath(), dir)
			case other < 0 || !strings.HasPrefix(p.relPath(), "orchestrator"):
			case own < 0 || other < own:
				t.Errorf("%s imports %s, which is not below it: see orchestrator/doc.go", p.relPath(), dir)
			}
		}
	}
}

// TestLoopHasNoTransport checks that the master's loop imports neither HTTP nor gRPC.
func TestLoopHasNoTransport(t *testing.T) {
	for _, p := range packages(t) {
		for _, imp := range p.Imports {
			if p.relPath() == "master/loop" && allows([]string{"net/...", "google.golang.org/grpc/..."}, imp) {
				t.Errorf("master/loop imports %s: move that code to master/httpapi or master", imp)
			}
		}
	}
}

// TestKopiaIsConfined checks that only one package knows more of kopia than its interface for storage.
func TestKopiaIsConfined(t *testing.T) {
	const kopia, home = "github.com/kopia/kopia/", "agent/volume/snapshot/kopiarepo"
	for _, p := range packages(t) {
		for _, imp := range p.Imports {
			if strings.HasPrefix(imp, kopia) && imp != kopia+"repo/blob" && p.relPath() != home {
				t.Errorf("%s imports %s: move that code to %s", p.relPath(), imp, home)
			}
		}
	}
}

// TestPackageNames checks that no package has a catch-all name such as util.
func TestPackageNames(t *testing.T) {
	banned := []string{"util", "utils", "common", "helper", "helpers", "types", "misc", "base"}
	for _, p := range packages(t) {
		if slices.Contains(banned, p.Name) {
			t.Errorf("package %s is called %s, which does not describe its contents", p.ImportPath, p.Name)
		}
	}
}
