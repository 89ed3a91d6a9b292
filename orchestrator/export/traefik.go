package export

import (
	"cmp"
	"encoding/json"
	"net"
	"strconv"
	"strings"

	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/network/dns/zone"
	"mezzo/orchestrator/taskinfo"
)

// Traefik's Docker provider reads labels as paths into its configuration, and adds each container's address.
// This file does the same for the HTTP provider:
//
//	traefik.http.routers.web.rule=Host(`a`)                  {"http": {"routers": {"web": {"rule": "Host(`a`)", "service": "web"}},
//	traefik.http.services.web.loadbalancer.server.port=80     "services": {"web": {"loadbalancer": {"servers": [{"url": …}]}}}}}
//
// Values stay strings. Traefik converts them to numbers and lists, as it does for labels.

// Object is a JSON object of Traefik's configuration.
type Object = map[string]any

// Traefik returns the dynamic configuration for the services that have Traefik labels. With byName, a server is the
// service's name in the cluster's network, which balances over the ready tasks itself. Otherwise each ready task is
// a server. If two services define the same router, middleware or service, the first one keeps it.
func Traefik(services []Service, byName bool) Object {
	config := Object{}
	for _, s := range services {
		for protocol, sections := range s.traefik(byName) {
			for section, entries := range sections.(Object) {
				into := child(child(config, protocol), section)
				for name, entry := range entries.(Object) {
					if _, taken := into[name]; !taken {
						// As nested maps, the entries of all services would take 70 times the size of their labels.
						text, _ := json.Marshal(withLists(entry)) // it has only strings
						into[name] = json.RawMessage(text)
					}
				}
			}
		}
	}
	return config
}

// UsesTraefik reports whether Traefik would route to a service.
func UsesTraefik(s *spec.Service) bool { return len(Service{Spec: s}.traefik(false)) > 0 }

// traefik returns the configuration of one service: protocols, their sections, and the entries of those.
func (s Service) traefik(byName bool) Object {
	labels, own := s.labels(), s.Spec.Name+"-"+s.Project
	if enabled, err := strconv.ParseBool(labels["traefik.enable"]); err == nil && !enabled {
		return nil
	}
	config := Object{}
	for _, key := range sorted.Keys(labels) {
		set(config, key, labels[key])
	}
	if rule := labels["traefik.frontend.rule"]; rule != "" && len(config) == 0 {
		child(child(child(config, "http"), "routers"), own)["rule"] = modernRule(rule)
	}
	hosts, count := s.hosts(byName), 0
	for _, sections := range config {
		completeRouters(sections.(Object), own)
		backends, _ := sections.(Object)["services"].(Object)
		count += len(backends)
	}
	if count > maxBackends {
		hosts = hosts[:min(len(hosts), 1)]
	}
	for protocol, sections := range config {
		backends, _ := sections.(Object)["services"].(Object)
		for _, backend := range backends {
			if balancer, ok := backend.(Object)["loadbalancer"].(Object); ok {
				addServers(balancer, protocol, hosts, cmp.Or(labels["traefik.port"], s.Spec.Task.DefaultPort()))
			}
		}
	}
	return config
}

// These two keep a task's part of the answer below 2 KiB, whatever the labels are.
const (
	// maxBackends is how many Traefik services may each list all tasks of a service.
	maxBackends = 32
	// maxSchemeBytes limits the scheme that each server repeats. Traefik knows http, https and h2c.
	maxSchemeBytes = 5
)

// endpoint is one server of a load balancer. As an Object, it would take ten times the memory.
type endpoint struct {
	URL     string `json:"url,omitempty"`
	Address string `json:"address,omitempty"`
}

// maxDepth limits the parts of a label's name. Traefik's deepest option has 9.
const maxDepth = 12

// set stores the value of a label in config. It ignores labels that are not traefik.PROTOCOL.SECTION.NAME.FIELD….
func set(config Object, label, value string) {
	parts := strings.Split(label, ".")
	if len(parts) < 5 || len(parts) > maxDepth || parts[0] != "traefik" {
		return
	}
	parts = parts[1:]
	for i := range parts {
		// Traefik ignores the case of fields. Names of entries, and the options of plugins, keep theirs.
		if i != 2 && (i <= 3 || parts[3] != "plugin") {
			parts[i] = strings.ToLower(parts[i])
		}
	}
	if parts[0] != "http" && parts[0] != "tcp" && parts[0] != "udp" {
		return
	}
	at := config
	for _, part := range parts[:len(parts)-1] {
		at = child(at, part)
	}
	last := parts[len(parts)-1]
	if last == "tls" && value == "false" {
		return
	}
	if last == "middlewares" || last == "service" {
		value = strings.NewReplacer("@docker", "@http", "@swarm", "@http").Replace(value)
	}
	at[last] = value // a longer label that follows, such as tls.certresolver after tls, replaces it with an Object
}

// child returns the Object under a key, which it creates if there is none.
func child(parent Object, key string) Object {
	o, ok := parent[key].(Object)
	if !ok {
		o = Object{}
		parent[key] = o
	}
	return o
}

// completeRouters gives the routers of one protocol that name no service the only one. If there is none, it adds one
// with the name own.
func completeRouters(sections Object, own string) {
	routers, _ := sections["routers"].(Object)
	for _, r := range routers {
		if _, named := r.(Object)["service"]; named {
			continue
		}
		backends := child(sections, "services")
		if len(backends) == 0 {
			child(child(backends, own), "loadbalancer")
		}
		if len(backends) == 1 { // otherwise Traefik reports the router as incomplete
			r.(Object)["service"] = sorted.Keys(backends)[0]
		}
	}
}

// addServers replaces the "server" of a load balancer, which has a port and a scheme, with a list of servers.
func addServers(balancer Object, protocol string, hosts []string, defaultPort string) {
	server, _ := balancer["server"].(Object)
	delete(balancer, "server")
	text := func(field string) string {
		s, _ := server[field].(string)
		return s
	}
	port := cmp.Or(text("port"), defaultPort)
	if protocol == "http" && text("url") != "" || len(port) > len("65535") || !isPort(port) || len(text("scheme")) > maxSchemeBytes {
		hosts = hosts[:min(len(hosts), 1)] // all servers would be the same, or invalid
	}
	var servers []endpoint
	for _, host := range hosts {
		address := net.JoinHostPort(host, port)
		if protocol == "http" {
			servers = append(servers, endpoint{URL: cmp.Or(text("url"), cmp.Or(text("scheme"), "http")+"://"+address)})
		} else {
			servers = append(servers, endpoint{Address: address})
		}
	}
	delete(balancer, "servers")
	if len(servers) > 0 {
		balancer["servers"] = servers
	} else if protocol == "http" && len(balancer) == 0 {
		balancer["passhostheader"] = "true" // the default; Traefik refuses an empty load balancer
	}
}

// hosts returns the names or addresses of the servers.
func (s Service) hosts(byName bool) (hosts []string) {
	if byName && len(s.Spec.Task.Networks) > 0 {
		return []string{taskinfo.ServiceName(s.Project, s.Spec.Name) + "." + zone.Domain}
	}
	var unknown []string
	for _, t := range s.Tasks {
		if t.Ready && t.Address != "" {
			hosts = append(hosts, t.Address)
		} else if t.WasReady && t.Address != "" {
			unknown = append(unknown, t.Address)
		}
	}
	if len(hosts) == 0 { // Tasks keep serving while their agent restarts.
		return unknown
	}
	return hosts
}

// withLists returns v with the keys NAME[0], NAME[1], … of each Object replaced by one list NAME.
func withLists(v any) any {
	o, ok := v.(Object)
	if !ok {
		return v
	}
	out := Object{}
	for _, key := range sorted.Keys(o) {
		name, _, isElement := strings.Cut(key, "[")
		if list, _ := out[name].([]any); isElement {
			out[name] = append(list, withLists(o[key]))
		} else {
			out[name] = withLists(o[key])
		}
	}
	return out
}

// modernRule translates a rule of Traefik 1, such as "Host:a,b;PathPrefix:/c", into the current syntax. It repeats the
// name of a matcher for each value, so it leaves a rule with too many or too long ones for Traefik to refuse.
func modernRule(old string) string {
	const maxValues, maxName = 100, 32
	if strings.Count(old, ",")+strings.Count(old, ";") > maxValues {
		return old
	}
	var all []string
	for matcher := range strings.SplitSeq(old, ";") {
		name, list, _ := strings.Cut(matcher, ":")
		if len(name) > maxName {
			return old
		}
		var choices []string
		for value := range strings.SplitSeq(list, ",") {
			choices = append(choices, strings.TrimSpace(name)+"(`"+strings.TrimSpace(value)+"`)")
		}
		all = append(all, "("+strings.Join(choices, " || ")+")")
	}
	return strings.Join(all, " && ")
}
