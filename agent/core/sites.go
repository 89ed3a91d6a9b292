package core

import (
	"fmt"
	"slices"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/network/request"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/sites"
)

// This file has the parts of a portWatch that concern the host names of sites. See docs/design/https.md#what-visitors-get.

// RoutesChanged is the event that the master has given a running task other host names.
type RoutesChanged struct {
	Container ids.ContainerID
	Routes    sites.RouteList
}

func (RoutesChanged) isEvent() {}

// SiteAnswer is the result of a request for "/".
type SiteAnswer struct {
	Route  sites.Route
	Status int // 0 if the task has not answered
}

func (c *Core) routesChanged(ev RoutesChanged) {
	if e := c.taskIn(ev.Container); e != nil && e.container.ports.watched {
		e.container.ports.reroute(ev.Routes)
		e.touch(c)
	}
}

// setRoutes replaces the task's host names.
func (w *portWatch) setRoutes(list sites.RouteList) {
	w.routes, w.sites = list, nil
	w.published = slices.DeleteFunc(slices.Clone(w.published), func(p request.Port) bool { return p.Host != "" })
	for _, r := range list.Routes() {
		w.published = append(w.published, request.Port{Port: sites.HTTPSPort, Target: uint16(r.Port), Host: r.Name})
		w.sites = append(w.sites, r.Port)
	}
}

// reroute gives a running task other host names, and has its ports checked soon.
func (w *portWatch) reroute(list sites.RouteList) {
	before := labels.ListPorts(w.sites)
	w.setRoutes(list)
	w.awaited = w.awaited.Without(before.Without(labels.ListPorts(w.sites)))
	w.rerouting, w.wait = true, 0
}

// confirmRoutes updates the label labels.Routes once all agents have the task's host names. It reports whether the label changes.
func (w *portWatch) confirmRoutes(ev PortsChecked) bool {
	mayBeOutdated := w.rerouting || w.routesLabel != "" // After a restart of the agent, the label may describe other names.
	if !mayBeOutdated || ev.Routes == nil || !ev.Routed {
		return false
	}
	before := w.routesLabel
	w.rerouting, w.routesLabel = false, w.routes.Digest()
	return w.routesLabel != before
}

// noteAnswers takes the results of requests for "/". If one is bad, and no port is closed, it describes that in ev.
func (w *portWatch) noteAnswers(ev *PortsChecked) {
	for _, a := range ev.Answers {
		if sites.IsGoodAnswer(a.Status) {
			w.unanswered = slices.DeleteFunc(slices.Clone(w.unanswered), func(r sites.Route) bool { return r == a.Route })
			continue
		}
		result := "no answer"
		if a.Status != 0 {
			result = fmt.Sprint("the status ", a.Status)
		}
		if ev.Missing == "" {
			ev.Missing, ev.Reason = fmt.Sprintf("a request for https://%s/ gets %s", a.Route.Name, result), reasons.ServerError
		}
	}
}

// unansweredPorts returns the ports at which the task has yet to answer a request for "/".
func (w *portWatch) unansweredPorts() (ports []int) {
	for _, r := range w.unanswered {
		ports = append(ports, r.Port)
	}
	return ports
}
