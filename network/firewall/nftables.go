package firewall

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// This file reads the JSON of the nft program. Source: libnftables-json(5).

// Lister runs `nft --json` with further arguments, and returns its output.
type Lister func(arguments ...string) ([]byte, error)

// Table names a table of nftables.
type Table struct{ Family, Name string }

// item is an element of a listing. It has one of its fields.
type item struct {
	Chain *struct{ Family, Table, Name, Hook, Policy string }
	Set   *struct {
		Name string
		Type any
		Elem []any
	}
	Rule *struct {
		Chain string
		Expr  []map[string]any
	}
}

func (l Lister) items(arguments ...string) ([]item, error) {
	var listing struct{ Nftables []item }
	text, err := l(arguments...)
	if err == nil {
		err = json.Unmarshal(text, &listing)
	}
	if err != nil {
		return nil, fmt.Errorf("nft %s: %w", strings.Join(arguments, " "), err)
	}
	return listing.Nftables, nil
}

// AddNFTables adds all tables that filter the machine's IPv4 input, except those in skip.
func (f *Firewall) AddNFTables(list Lister, skip ...Table) error {
	all, err := list.items("list", "chains")
	if err != nil {
		return err
	}
	read := map[Table]chains{}
	for _, i := range all {
		if i.Chain == nil || i.Chain.Hook != "input" {
			continue
		}
		t := Table{i.Chain.Family, i.Chain.Table}
		if t.Family != "ip" && t.Family != "inet" || slices.Contains(skip, t) {
			continue
		}
		if read[t] == nil {
			if read[t], err = f.readTable(list, t); err != nil {
				return err
			}
		}
		f.addInput(read[t], i.Chain.Name, i.Chain.Policy == "drop")
	}
	return nil
}

// readTable reads the elements only of sets with ports or devices, because a list of banned addresses can be huge.
func (f *Firewall) readTable(list Lister, t Table) (chains, error) {
	all, err := list.items("--terse", "list", "table", t.Family, t.Name)
	if err != nil {
		return nil, err
	}
	r := nftReader{Firewall: f, sets: map[string][]any{}}
	for _, i := range all {
		if i.Set == nil || i.Set.Type != "inet_service" && i.Set.Type != "ifname" {
			continue
		}
		full, err := list.items("list", "set", t.Family, t.Name, i.Set.Name)
		if err != nil {
			return nil, err
		}
		for _, s := range full {
			if s.Set != nil {
				r.sets["@"+s.Set.Name] = s.Set.Elem
			}
		}
	}
	c := chains{}
	for _, i := range all {
		if i.Rule != nil {
			c[i.Rule.Chain] = append(c[i.Rule.Chain], r.rules(i.Rule.Expr)...)
		}
	}
	return c, nil
}

// nftReader reads the rules of one table.
type nftReader struct {
	*Firewall
	sets map[string][]any // the elements of named sets, by "@NAME"
}

// at returns the value at a path of keys in decoded JSON, or nil.
func at(v any, path ...string) any {
	for _, key := range path {
		object, _ := v.(map[string]any)
		v = object[key]
	}
	return v
}

// rules converts the statements of one rule. A map of verdicts becomes a rule for each element.
func (r nftReader) rules(statements []map[string]any) (all []rule) {
	applies := allPorts
	for _, s := range statements {
		if v, target := nftVerdict(s); v != 0 {
			return append(all, rule{applies, v, target})
		}
		_, logs := s["log"]
		_, counts := s["counter"]
		switch {
		case s["match"] != nil:
			matches, known := r.condition(at(s, "match", "left"), at(s, "match", "right"))
			switch op := at(s, "match", "op"); {
			case known && op == "!=":
				applies = applies.and(domainOf(at(s, "match", "left"))).without(matches)
			case known && (op == "==" || op == "in"):
				applies = applies.and(matches)
			default:
				return all
			}
		case s["vmap"] != nil:
			for _, element := range r.values(at(s, "vmap", "data")) {
				if pair, _ := element.([]any); len(pair) == 2 {
					matches, _ := r.condition(at(s, "vmap", "key"), pair[0])
					v, target := nftVerdict(pair[1])
					all = append(all, rule{applies.and(matches).and(allIf(v != 0)), v, target})
				}
			}
		case !logs && !counts:
			return all
		}
	}
	return all
}

// nftVerdict returns the verdict of a statement, or 0 if it is none.
func nftVerdict(statement any) (v verdict, target string) {
	object, _ := statement.(map[string]any)
	for name, v := range map[string]verdict{"accept": accept, "drop": deny, "reject": deny, "return": leave, "jump": jump, "goto": goTo} {
		if arguments, has := object[name]; has {
			target, _ = at(arguments, "target").(string)
			return v, target
		}
	}
	return 0, ""
}

// values returns the elements of a set or a list, or else v alone.
func (r nftReader) values(v any) []any {
	if name, _ := v.(string); strings.HasPrefix(name, "@") {
		return r.sets[name]
	}
	if set := at(v, "set"); set != nil {
		v = set
	}
	if list, isList := v.([]any); isList {
		return list
	}
	return []any{v}
}

// domainOf returns the ports whose packets have a field.
func domainOf(field any) ports {
	switch protocol, _ := at(field, "payload", "protocol").(string); protocol {
	case "", "ip", "th":
		return allPorts
	default:
		return ofProtocol(protocol)
	}
}

// condition returns the ports for which a field of a stranger's first packet has one of some values.
func (r nftReader) condition(field, values any) (matches ports, known bool) {
	matches = noPorts
	for _, v := range r.values(values) {
		if inner := at(v, "elem", "val"); inner != nil { // it has a comment or a counter
			v = inner
		}
		text, _ := v.(string)
		switch meta, header := at(field, "meta", "key"), at(field, "payload", "field"); {
		case header == "dport":
			matches = matches.or(nftPorts(v))
		case header == "saddr":
		case header == "protocol" || meta == "l4proto":
			matches = matches.or(ofProtocol(fmt.Sprint(v)))
		case meta == "iif" || meta == "iifname":
			matches = matches.or(allIf(r.isDevice(text, "*")))
		case meta == "nfproto" || meta == "protocol":
			matches = matches.or(allIf(text == "ipv4" || text == "ip"))
		case at(field, "ct", "key") == "state":
			matches = matches.or(allIf(text == "new"))
		default:
			return noPorts, false
		}
	}
	return matches.and(domainOf(field)), true
}

// nftPorts converts a number or a range.
func nftPorts(v any) ports {
	bounds, _ := at(v, "range").([]any)
	if len(bounds) != 2 {
		bounds = []any{v, v}
	}
	first, _ := bounds[0].(float64)
	last, _ := bounds[1].(float64)
	return numbered(uint16(first), uint16(last))
}
