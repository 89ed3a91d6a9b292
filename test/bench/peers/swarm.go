package main

import (
	"fmt"
	"slices"
	"strings"
)

// startDocker starts dockerd, which starts a containerd of its own. It returns the version.
func startDocker(m *machine) string {
	m.daemon("dockerd", "dockerd", "--insecure-registry="+registryHost)
	return "Docker " + m.await(anything, "docker", "version", "--format={{.Server.Version}}")
}

// swarm gives each replica an address in an overlay network.
type swarm struct {
	first *machine
	nodes int
}

func (w *swarm) start(_ *observer, m *machine) string {
	w.first, w.nodes = m, 1
	version := startDocker(m)
	m.run("docker", "swarm", "init", "--advertise-addr="+m.ip)
	m.run("docker", "network", "create", "--driver=overlay", "net")
	return version
}

func (w *swarm) join(m *machine) {
	startDocker(m)
	m.run("docker", "swarm", "join", "--token="+w.first.run("docker", "swarm", "join-token", "-q", "worker"), w.first.ip)
	w.nodes++
	w.first.await(func(out string) bool { return strings.Count(out, "Ready") == w.nodes }, "docker", "node", "ls")
}

func (w *swarm) deploy(s service, update bool) []string {
	command := replicaCommand(s.mark)
	if update {
		args := fmt.Sprintf("--args=%s %s %q", command[0], command[1], command[2])
		return []string{"docker", "service", "update", "-d", "--no-resolve-image", args, s.name}
	}
	memory := fmt.Sprint(replicaMiB, "M")
	// The command pins the image by its digest, so nodes that have it don't ask the registry.
	create := []string{"docker", "service", "create", "-d", "--name=" + s.name, fmt.Sprint("--replicas=", s.replicas),
		"--network=net", "--endpoint-mode=dnsrr", "--reserve-cpu=0.01", "--reserve-memory=" + memory, "--limit-memory=" + memory}
	if s.apart {
		create = append(create, "--replicas-max-per-node=1")
	}
	return slices.Concat(create, []string{s.image}, command)
}

func (w *swarm) settle(s service) {
	want := fmt.Sprintf("%s %d/%[2]d", s.name, s.replicas)
	w.first.await(func(out string) bool { return strings.Contains(out, want) }, "docker", "service", "ls", "--format={{.Name}} {{.Replicas}}")
}

func (w *swarm) remove(s service) []string { return []string{"docker", "service", "rm", s.name} }

func (w *swarm) commands(s service) map[string][]string {
	task := strings.Fields(w.first.run("docker", "service", "ps", "-q", s.name))[0]
	container := strings.Fields(w.first.run("docker", "ps", "-q"))[0]
	return map[string][]string{
		"ps": {"docker", "service", "ps", s.name}, "logs": {"docker", "service", "logs", task},
		"exec": {"docker", "exec", container, "/bin/true"},
	}
}
