package cli

import "strings"

// disambiguateHosts makes the display names in hosts, a map from agent ID to host name, distinct. If
// several agents share a host name, it appends the last part of each ID, as in "host1 (S7)".
func disambiguateHosts(hosts map[string]string) {
	count := make(map[string]int, len(hosts)) // by host name
	for _, host := range hosts {
		count[host]++
	}
	for id, host := range hosts {
		if count[host] > 1 {
			hosts[id] = host + " (" + id[strings.LastIndexByte(id, '-')+1:] + ")"
		}
	}
}
