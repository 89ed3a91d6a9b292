package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"time"
)

// nomad runs replicas with its Docker driver, on Docker's bridge.
type nomad struct {
	first   *machine
	clients int
}

// awaitNomad asks Nomad's API until ok accepts the answer, and returns that answer.
func awaitNomad[T any](m *machine, path string, ok func(T) bool) (answer T) {
	client := http.Client{Timeout: time.Minute}
	until("Nomad's "+path, m.patience, 200*time.Millisecond, func() bool {
		resp, err := client.Get("http://" + m.ip + ":4646/v1/" + path)
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		answer = *new(T)
		return json.NewDecoder(resp.Body).Decode(&answer) == nil && ok(answer)
	})
	return answer
}

func (n *nomad) start(_ *observer, m *machine) string {
	n.first = m
	m.daemon("server", "nomad", "agent", "-bind="+m.ip, "-server", "-bootstrap-expect=1", "-data-dir=/var/lib/nomad-server")
	// Wait for the server's keys: a client that connects earlier retries only after 15 s.
	awaitNomad(m, "operator/keyring/keys", func(keys []any) bool { return len(keys) > 0 })
	n.join(m)
	version, _, _ := strings.Cut(m.run("nomad", "version"), "\n")
	return version
}

// nomadClient is a client's configuration. Its format arguments are the server's address and the total CPU in MHz.
// Like the other systems, the client keeps unused images.
const nomadClient = `
data_dir = "/var/lib/nomad-client"
ports { http = 5656 }
client {
  enabled = true
  servers = ["%s:4647"]
  network_interface = "eth0"
  cpu_total_compute = %d
  options = { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }
}
plugin "docker" {
  config {
    gc { image = false }
  }
}
`

func (n *nomad) join(m *machine) {
	startDocker(m)
	config := m.file("client.hcl", fmt.Sprintf(nomadClient, n.first.ip, 1000*runtime.NumCPU()))
	m.daemon("client", "nomad", "agent", "-bind="+m.ip, "-config="+config)
	n.clients++
	type node struct {
		Status  string
		Drivers map[string]struct{ Healthy bool }
	}
	awaitNomad(n.first, "nodes", func(all []node) bool {
		unready := func(c node) bool { return c.Status != "ready" || !c.Drivers["docker"].Healthy }
		return len(all) == n.clients && !slices.ContainsFunc(all, unready)
	})
}

func (n *nomad) deploy(s service, _ bool) []string {
	return []string{"nomad", "job", "run", "-detach", n.first.file(s.name+".hcl", fmt.Sprintf(`
job %q {
  group "g" {
    count = %d
    constraint {
      operator = "distinct_hosts"
      value = "%v"
    }
    update { min_healthy_time = "1ms" }
    task "t" {
      driver = "docker"
      config {
        image = %q
        args = %s
      }
      resources {
        cpu = 10
        memory = %d
      }
    }
  }
}
`, s.name, s.replicas, s.apart, s.image, asJSON(replicaCommand(s.mark)), replicaMiB))}
}

func (n *nomad) settle(s service) {
	awaitNomad(n.first, "job/"+s.name+"/deployment", func(d struct{ Status string }) bool { return d.Status == "successful" })
}

func (n *nomad) remove(s service) []string {
	return []string{"nomad", "job", "stop", "-detach", s.name}
}

func (n *nomad) commands(s service) map[string][]string {
	type allocation struct{ ID, ClientStatus string }
	running := func(a allocation) bool { return a.ClientStatus == "running" }
	all := awaitNomad(n.first, "job/"+s.name+"/allocations", func(all []allocation) bool { return slices.ContainsFunc(all, running) })
	id := all[slices.IndexFunc(all, running)].ID
	return map[string][]string{
		"ps": {"nomad", "job", "allocs", s.name}, "logs": {"nomad", "alloc", "logs", id},
		"exec": {"nomad", "alloc", "exec", "-i=false", "-t=false", id, "/bin/true"},
	}
}
