package firewall

import (
	"slices"
	"strconv"
	"strings"

	"mezzo/api/lazy"
)

// quoted matches the text of a comment or of a prefix for the log.
var quoted = lazy.Regexp(`"(\\.|[^"\\])*"`)

// AddIPTables adds the output of `iptables -S`.
func (f *Firewall) AddIPTables(listing string) {
	c, deniesByDefault := chains{}, false
	for line := range strings.Lines(listing) {
		switch words := strings.Fields(quoted().ReplaceAllString(line, "text")); {
		case slices.Equal(words, []string{"-P", "INPUT", "DROP"}):
			deniesByDefault = true
		case len(words) > 2 && words[0] == "-A":
			c[words[1]] = append(c[words[1]], f.iptablesRule(words[2:]))
		}
	}
	f.addInput(c, "INPUT", deniesByDefault)
}

// iptablesRule reads the words of a rule. A target such as LOG becomes a jump to a chain without rules.
func (f *Firewall) iptablesRule(words []string) rule {
	applies := allPorts
	for len(words) > 1 {
		negated := words[0] == "!"
		if negated {
			words = words[1:]
		}
		option, value := words[0], strings.Join(words[1:min(2, len(words))], "")
		words = words[min(2, len(words)):]
		if option == "--tcp-flags" && len(words) > 0 { // the mask comes before the flags
			value, words = words[0], words[1:]
		}
		switch option {
		case "-g":
			return rule{applies, goTo, value}
		case "-j":
			if v, ok := map[string]verdict{"ACCEPT": accept, "DROP": deny, "REJECT": deny, "RETURN": leave}[value]; ok {
				return rule{ports: applies, verdict: v}
			}
			return rule{applies, jump, value}
		}
		matches, known := f.iptablesCondition(option, value)
		switch {
		case !known:
			return rule{ports: noPorts}
		case negated:
			applies = applies.without(matches)
		default:
			applies = applies.and(matches)
		}
	}
	return rule{ports: noPorts} // it only counts packets
}

func (f *Firewall) iptablesCondition(option, value string) (matches ports, known bool) {
	list := strings.Split(value, ",")
	switch option {
	case "-m", "--comment":
		return allPorts, true
	case "-s":
		return noPorts, true
	case "-i":
		return allIf(f.isDevice(value, "+")), true
	case "-p":
		return ofProtocol(value), true
	case "--ctstate", "--state":
		return allIf(slices.Contains(list, "NEW")), true
	case "--dst-type":
		return allIf(slices.Contains(list, "LOCAL")), true
	case "--tcp-flags":
		return allIf(value == "SYN"), true
	case "--dport", "--dports":
		matches = noPorts
		for _, text := range list {
			bounds := strings.Split(text, ":")
			first, _ := strconv.ParseUint(bounds[0], 10, 16) // iptables prints numbers
			last, _ := strconv.ParseUint(bounds[len(bounds)-1], 10, 16)
			matches = matches.or(numbered(uint16(first), uint16(last)))
		}
		return matches, true
	}
	return noPorts, false
}
