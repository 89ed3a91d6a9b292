package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// mezzo runs with its defaults, unless a field takes a protection away to show its cost.
type mezzo struct {
	flags  []string // of the agents
	open   bool     // no TLS and no logins
	noInit bool
	base   bool // it is the binary of -base

	bin    string
	first  *machine
	agents int
}

func (z *mezzo) start(o *observer, m *machine) string {
	z.bin, z.first = o.mezzo, m
	if z.base {
		z.bin = o.base
	}
	master := []string{z.bin, "master", "--work_dir=/var/lib/mezzo/master", "--advertise_ip=" + m.ip, "--hostname=" + m.ip}
	if z.open {
		m.daemon("master", append(master, "--insecure")...)
		z.flags = append(z.flags, "--insecure", "--user_namespaces=required")
	} else {
		m.daemon("master", master...)
		z.flags = append(z.flags, "--join="+m.await(anything, z.bin, "token", "-q"))
	}
	if hasCgroups2() {
		z.flags = append(z.flags, "--io_control=off") // that would change the disks of the real machine
	} else {
		z.flags = append(z.flags, "--isolation=none")
	}
	z.join(m)
	runtime := regexp.MustCompile(`(runc|crun)=\S+`).FindString(read(m.dir + "/agent.log"))
	return m.run(z.bin, "version") + ", " + runtime
}

func (z *mezzo) join(m *machine) {
	m.daemon("agent", slices.Concat([]string{z.bin, "agent", "--master=" + z.first.ip + ":5050", "--work_dir=/var/lib/mezzo/agent",
		"--advertise_ip=" + m.ip, "--hostname=" + m.ip, "--containerd=private", "--insecure_registries=" + registryHost}, z.flags)...)
	z.agents++
	z.first.await(func(out string) bool { return strings.Count(out, "ACTIVE") == z.agents }, z.bin, "agents")
}

// asJSON returns v as JSON, which is also YAML and HCL.
func asJSON(v any) string { return string(value(json.Marshal(v))) }

func (z *mezzo) composeFile(s service) string {
	placement := ""
	if s.apart {
		placement = "max_replicas_per_node: 1"
	}
	check := "disable: true"
	if s.checked {
		check = fmt.Sprintf(`test: [CMD, /bin/sh, -c, "echo >>%s"], interval: 1s, timeout: 1m`, checksFile)
	}
	return z.first.file(s.name+".yaml", fmt.Sprintf(`
name: p%[1]s
services:
  %[1]s:
    image: %s
    command: %s
    init: %v
    deploy:
      replicas: %d
      placement: {%s}
      resources: {reservations: {cpus: "0.01", memory: %[7]dM}, limits: {memory: %[7]dM}}
      update_config: {order: stop-first, monitor: 1ms}
    healthcheck: {%[8]s}
`, s.name, s.image, asJSON(replicaCommand(s.mark)), !z.noInit, s.replicas, placement, replicaMiB, check))
}

func (z *mezzo) deploy(s service, _ bool) []string {
	return []string{z.bin, "up", "-d", "-f", z.composeFile(s)}
}

func (z *mezzo) settle(s service) { z.first.run(z.bin, "up", "-f", z.composeFile(s)) }

func (z *mezzo) remove(s service) []string { return []string{z.bin, "down", "-d", "p" + s.name} }

func (z *mezzo) commands(s service) map[string][]string {
	return map[string][]string{
		"ps": {z.bin, "ps"}, "logs": {z.bin, "logs", s.name + ".1"}, "exec": {z.bin, "exec", s.name + ".1", "--", "/bin/true"},
	}
}
