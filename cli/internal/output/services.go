package output

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
)

// PrintServices prints the table of `mezzo services`. It has the columns for restarts and messages only if there are any.
// Services that are down come first, and are red if colour is set. A table of their sites follows, if they have any.
func PrintServices(out io.Writer, projects []services.Project, owners, colour bool) error {
	header := []string{"TEAM", "SERVICE", "STATE", "READY", "RELEASE", "IMAGE", "ADDRESS", "RESTARTS", "MESSAGE"}
	hidden := map[string]bool{"TEAM": !owners, "RESTARTS": true, "MESSAGE": true}
	var down, others [][]string
	var allSites []sites.Site
	for _, p := range projects {
		for i := range p.Services {
			s := &p.Services[i]
			allSites = append(allSites, s.Sites...)
			ready := fmt.Sprintf("%d/%d", s.Ready, s.Desired)
			if s.IsJob() {
				ready = ""
			}
			hidden["RESTARTS"] = hidden["RESTARTS"] && s.Restarts == 0
			hidden["MESSAGE"] = hidden["MESSAGE"] && messageOf(s) == ""
			rows := &others
			if s.State == services.IsDown || s.Overdue != nil {
				rows = &down
			}
			*rows = append(*rows, []string{
				p.Team, p.Name + "/" + s.Name, ServiceState(s), ready, ReleaseText(s.Release),
				ShortImage(s.Image), Abridged(Addresses(s), 3), strconv.Itoa(s.Restarts), messageOf(s),
			})
		}
	}
	t := &Table{Out: out}
	for n, row := range slices.Concat([][]string{header}, down, others) {
		var cells []string
		for i, cell := range row {
			if !hidden[header[i]] {
				cells = append(cells, cell)
			}
		}
		t.Row(cells...)
		if colour && n > 0 && n <= len(down) {
			t.MakeRed()
		}
	}
	if err := t.Flush(); err != nil || len(allSites) == 0 {
		return err
	}
	fmt.Fprintln(out)
	return PrintSites(out, allSites, owners)
}

// ServiceState returns the state of a service for a table. That a job is overdue matters more than what it does at the moment.
func ServiceState(s *services.Service) string {
	if s.Overdue != nil {
		return "overdue"
	}
	return StateText(s.State)
}

// messageOf returns the message of a service. For one that is down or overdue it has a cause and a command.
func messageOf(s *services.Service) string {
	if o := s.Overdue; o != nil {
		return cmp.Or(s.Message, o.Cause) + "; " + o.Next
	}
	o := s.Outage
	if o == nil || strings.Contains(s.Message, o.Next) {
		return s.Message
	}
	return cmp.Or(s.Message, o.Cause) + "; " + o.Next
}

// ShortImage cuts the digest in the name of an image to 12 digits.
func ShortImage(name string) string {
	if before, digits, ok := strings.Cut(name, "@sha256:"); ok {
		return fmt.Sprintf("%s@%.12s", before, digits)
	}
	return name
}

// Addresses returns where the sites and the published ports of a service are reached, such as "host1:8080->80". It names an agent
// that runs one of the tasks, because that works for each kind of port.
func Addresses(s *services.Service) (list []string) {
	host := "*"
	if i := slices.IndexFunc(s.Tasks, func(t services.Task) bool { return t.Ready }); i >= 0 {
		host = s.Tasks[i].Host
	}
	for _, site := range s.Sites {
		list = append(list, site.URL())
	}
	for _, port := range s.Ports {
		parts := strings.Split(strings.TrimSuffix(port, "/tcp"), ":")
		switch len(parts) {
		case 2:
			port = net.JoinHostPort(host, parts[0]) + "->" + parts[1]
		case 3:
			port = parts[0] + ":" + parts[1] + "->" + parts[2] + " on " + host
		}
		list = append(list, port)
	}
	return list
}

// ReleaseText returns the number of a release for a table, or "-" if the release is unknown.
func ReleaseText(number uint64) string {
	if number == 0 {
		return "-"
	}
	return strconv.FormatUint(number, 10)
}
