package output

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/services"
)

// PrintServices prints the table of `mezzo services`. It has the columns for restarts and messages only if there are any.
func PrintServices(out io.Writer, projects []services.Project, owners bool) error {
	header := []string{"TEAM", "SERVICE", "STATE", "READY", "VERSION", "IMAGE", "ADDRESS", "RESTARTS", "MESSAGE"}
	hidden := map[string]bool{"TEAM": !owners, "RESTARTS": true, "MESSAGE": true}
	var rows [][]string
	for _, p := range projects {
		for i := range p.Services {
			s := &p.Services[i]
			ready := fmt.Sprintf("%d/%d", s.Ready, s.Desired)
			if s.IsJob() {
				ready = ""
			}
			hidden["RESTARTS"] = hidden["RESTARTS"] && s.Restarts == 0
			hidden["MESSAGE"] = hidden["MESSAGE"] && s.Message == ""
			rows = append(rows, []string{
				p.Team, p.Name + "/" + s.Name, StateText(s.State), ready, strconv.FormatUint(s.Version, 10),
				ShortImage(s.Image), Abridged(Addresses(s), 3), strconv.Itoa(s.Restarts), s.Message,
			})
		}
	}
	t := &Table{Out: out}
	for _, row := range slices.Concat([][]string{header}, rows) {
		var cells []string
		for i, cell := range row {
			if !hidden[header[i]] {
				cells = append(cells, cell)
			}
		}
		t.Row(cells...)
	}
	return t.Flush()
}

// ShortImage cuts the digest in the name of an image to 12 digits.
func ShortImage(name string) string {
	if before, digits, ok := strings.Cut(name, "@sha256:"); ok {
		return fmt.Sprintf("%s@%.12s", before, digits)
	}
	return name
}

// Addresses returns where the published ports of a service are reached, such as "host1:8080->80". It names an agent
// that runs one of the tasks, because that works for each kind of port.
func Addresses(s *services.Service) (list []string) {
	host := "*"
	if i := slices.IndexFunc(s.Tasks, func(t services.Task) bool { return t.Ready }); i >= 0 {
		host = s.Tasks[i].Host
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
