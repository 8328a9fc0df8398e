package ipvs

import (
	"fmt"
	"strings"
)

// drift compares what a balancer holds with a state.
func drift(b Balancer, s State) ([]Difference, error) {
	reader, ok := b.(StateReader)
	if !ok {
		return nil, nil
	}
	want, err := Normalize(s)
	if err != nil {
		return nil, err
	}
	held, err := reader.Held()
	if err != nil {
		return nil, err
	}
	have, err := Normalize(held)
	if err != nil {
		return nil, fmt.Errorf("invalid load balancer state in the kernel: %w", err)
	}
	out := differences(have, want)
	if i, ok := b.(Inspector); ok {
		damage, err := i.Damage()
		if err != nil {
			return out, err
		}
		out = append(out, damage...)
	}
	return out, nil
}

// differences describes the steps of Diff between normalized states.
func differences(have, want State) []Difference {
	const nothing = "nothing"
	plan, held := Diff(have, want), map[Key]Service{}
	if len(plan.Put)+len(plan.Remove) > 0 { // an idle node comes here every few seconds
		for _, s := range have.Services {
			held[s.Key] = s
		}
	}
	var out []Difference
	for _, s := range plan.Put {
		d := Difference{"service", serviceText(s), spreadText(s), nothing}
		if old, ok := held[s.Key]; ok {
			d.Have = spreadText(old)
		}
		out = append(out, d)
	}
	for _, key := range plan.Remove {
		out = append(out, Difference{"service", key.String(), nothing, backendsText(held[key].Backends)})
	}
	for _, a := range plan.AddAddrs {
		out = append(out, Difference{"node-address", "published ports on " + a.String(), "served", nothing})
	}
	for _, a := range plan.RemoveAddrs {
		out = append(out, Difference{"node-address", "published ports on " + a.String(), nothing, "served"})
	}
	for _, c := range plan.PutClients {
		out = append(out, Difference{"container", "container at " + clientText(c.Addrs), "known to its sockets' hooks", "other addresses, or " + nothing})
	}
	for _, a := range plan.RemoveClients {
		out = append(out, Difference{"container", "container at " + clientText([]ClientAddr{a}), nothing, "known to sockets' hooks"})
	}
	if plan.MeshChanged {
		out = append(out, Difference{
			"mesh", "network of published ports",
			meshText(want), meshText(have),
		})
	}
	return out
}

func meshText(s State) string {
	return fmt.Sprintf("%d through %s and %s", s.MeshVNI, s.Loopback4(), s.Loopback6())
}

func clientText(addrs []ClientAddr) string {
	texts := make([]string, len(addrs))
	for i, a := range addrs {
		texts[i] = fmt.Sprintf("%s on network %d", a.Addr, a.VNI)
	}
	return strings.Join(texts, ", ")
}

func serviceText(s Service) string {
	if s.Name == "" {
		return s.Key.String()
	}
	return s.Name + ": " + s.Key.String()
}

// spreadText lists the backends of a service, and settings that differ from the default.
func spreadText(s Service) string {
	text := backendsText(s.Backends)
	if s.Algorithm != Random2 && s.Algorithm != "" {
		text += ", by " + string(s.Algorithm)
	}
	if s.Table == NoTable {
		text += " without a table"
	} else if s.Table != DefaultTable {
		text += fmt.Sprintf(" with %d entries", s.Table.Size())
	}
	if s.Affinity > 0 {
		text += fmt.Sprintf(", clients stay for %v", s.Affinity)
	}
	if s.PreferLocal {
		text += ", this node's first"
	}
	if s.Ejection.After > 0 {
		text += fmt.Sprintf(", ejected after %d failures", s.Ejection.After)
	}
	if s.LocalOnly {
		text += ", this node's only"
	}
	if s.Hold {
		text += ", connections wait for a backend"
	}
	if s.ByPacket {
		text += ", not at the socket"
	}
	if s.DirectReturn {
		text += ", responses return directly"
	}
	return text
}

func backendsText(backends []Backend) string {
	texts := make([]string, 0, len(backends))
	for _, b := range backends {
		text := b.Addr.String()
		if b.Port != 0 {
			text = fmt.Sprintf("%s port %d", text, b.Port)
		}
		if b.Away {
			text += " (away)"
		} else if b.Draining {
			text += " (draining)"
		}
		if b.Distant {
			text += " (distant)"
		}
		if b.Ejected {
			text += " (ejected)"
		}
		texts = append(texts, text)
	}
	if len(texts) == 0 {
		return "no backend"
	}
	return strings.Join(texts, ", ")
}
