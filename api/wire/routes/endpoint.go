package routes

import (
	"fmt"
	"slices"
	"strings"

	"mezzo/api/mesos/network/request"
	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/teams"
)

// Principal returns the principal of e's tenant.
func (e *Endpoint) Principal() string {
	_, principal := request.SplitTenant(string(e.GetTenant()))
	return principal
}

// ServiceTitle returns the name by which people know a service of the network. The network calls the service web of a team's
// project shop "web.shop", and gives it the alias web; people call it "shop/web". Other services keep their names.
func ServiceTitle(principal, service string, networks []ListedNetwork) string {
	dot := strings.LastIndexByte(service, '.')
	hasAlias := func(n ListedNetwork) bool { return slices.Contains(n.Aliases, service[:dot]) }
	if dot < 0 || teams.Of(principal) == "" || !slices.ContainsFunc(networks, hasAlias) {
		return service
	}
	return service[dot+1:] + "/" + service[:dot]
}

// ListNetworks returns the networks of an endpoint or a service as a Listing has them.
func ListNetworks(list []*Membership) []ListedNetwork {
	networks := make([]ListedNetwork, len(list))
	for i, m := range list {
		networks[i] = ListedNetwork{Name: m.GetNetwork(), Aliases: m.GetAliases()}
	}
	return networks
}

// ServiceTitle returns the name by which people know e's service, or "" if it has none.
func (e *Endpoint) ServiceTitle() string {
	return ServiceTitle(e.Principal(), e.GetService(), ListNetworks(e.GetNetworks()))
}

// Holder names the holder of e's published ports in messages: its service, or else the task.
func (e *Endpoint) Holder() string {
	if e.GetService() != "" {
		return fmt.Sprintf("service %q", e.ServiceTitle())
	}
	return fmt.Sprintf("task %q", e.GetOwner().GetId())
}

// Routes returns e's published ports that have a host name.
func (e *Endpoint) Routes() sites.RouteList {
	var all []sites.Route
	for _, p := range e.GetPublished() {
		if p.GetHost() != "" {
			all = append(all, sites.Route{Name: p.GetHost(), Port: int(p.GetTarget())})
		}
	}
	return sites.ListRoutes(all)
}
