package dispatcher

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"slices"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/rpc"
)

// commonParts are the parts of a message that other sessions get, too. They may be nil.
type commonParts struct {
	roster *shared[protocol.Message]
	// networks has the first elements of the lists in each of Message.Networks.
	networks []*shared[lists]
}

// encode returns a message in JSON. It copies neither common parts nor the data of secrets and configs.
func (p commonParts) encode(m *protocol.Message) (out rpc.Parts, err error) {
	own, members := *m, [][]byte{}
	own.Networks = nil
	if p.roster != nil {
		own.Nodes, own.NodesGone, own.NodesDigest, own.NodesKept = nil, nil, "", false
		own.Managers, own.GossipKeys, own.Trust, own.Encryption = nil, nil, nil, nil
		if members, err = p.roster.encoded(); err != nil {
			return out, err
		}
	}
	if err := addMessage(&out, own, members); err != nil || len(m.Networks) == 0 {
		out.Add("}\n")
		return out, err
	}
	if out.Size() > len("{") {
		out.Add(",")
	}
	out.Add(`"Networks":[`)
	for i, n := range m.Networks {
		if i > 0 {
			out.Add(",")
		}
		var common *shared[lists]
		if i < len(p.networks) {
			common = p.networks[i]
		}
		if err := addNetwork(&out, n, common); err != nil {
			return out, err
		}
	}
	out.Add("]}\n")
	return out, nil
}

// addMessage adds a message and members of others to out, without the closing brace.
func addMessage(out *rpc.Parts, m protocol.Message, members [][]byte) error {
	files, mark := cutFiles(&m)
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	text = text[:len(text)-len("}")]
	for _, data := range files {
		before, after, _ := bytes.Cut(text, mark)
		out.AddShared(before)
		out.AddBase64(data)
		text = after
	}
	out.AddShared(text)
	for _, more := range members {
		if len(more) == 0 {
			continue
		}
		if out.Size() > len("{") {
			out.Add(",")
		}
		out.AddShared(more)
	}
	return nil
}

// largeFile is the size from which the data of a secret or config is not copied into a message. A task may have 44 MiB.
const largeFile = 16 << 10

// cutFiles replaces the data of large secrets and configs in a message by a random mark. It returns the data in the order of
// their marks in JSON, and a mark as it stands there.
func cutFiles(m *protocol.Message) (files [][]byte, mark []byte) {
	if m.Tasks == nil {
		return nil, nil
	}
	random := make([]byte, 30) // in base64 without padding
	rand.Read(random)
	cut := func(data *[]byte) {
		if len(*data) >= largeFile {
			files = append(files, *data)
			*data = random
		}
	}
	tasks := *m.Tasks
	tasks.Set = slices.Clone(tasks.Set)
	for i := range tasks.Set {
		a := &tasks.Set[i]
		a.Secrets, a.Configs = slices.Clone(a.Secrets), slices.Clone(a.Configs)
		for j := range a.Secrets {
			cut(&a.Secrets[j].Spec.Data)
		}
		for j := range a.Configs {
			cut(&a.Configs[j].Spec.Data)
		}
	}
	m.Tasks = &tasks
	return files, []byte(base64.StdEncoding.EncodeToString(random))
}

// encodeRoster returns the members of a message in JSON.
func encodeRoster(m protocol.Message) ([][]byte, error) {
	data, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	return [][]byte{data[1 : len(data)-1]}, nil
}

// lists are the lists of a protocol.NetworkChange.
type lists struct {
	services      []protocol.Service
	endpoints     []protocol.Endpoint
	servicesGone  []string
	endpointsGone []string
}

// listNames are the names of the lists in a protocol.NetworkChange, in the order of encodeLists.
var listNames = [...]string{"Services", "Endpoints", "ServicesGone", "EndpointsGone"}

// encodeLists returns the elements of each list in JSON, separated by commas.
func encodeLists(l lists) ([][]byte, error) {
	out := make([][]byte, len(listNames))
	for i, list := range [len(listNames)]any{l.services, l.endpoints, l.servicesGone, l.endpointsGone} {
		data, err := json.Marshal(list)
		if err != nil {
			return nil, err
		}
		if data[0] == '[' { // and not null
			out[i] = data[1 : len(data)-1]
		}
	}
	return out, nil
}

// after returns the lists without their first elements, which are those of common.
func (l lists) after(common lists) lists {
	return lists{
		l.services[len(common.services):], l.endpoints[len(common.endpoints):],
		l.servicesGone[len(common.servicesGone):], l.endpointsGone[len(common.endpointsGone):],
	}
}

// addNetwork adds a change in JSON to out. Its lists start with those of common, which may be nil.
func addNetwork(out *rpc.Parts, c protocol.NetworkChange, common *shared[lists]) error {
	own, encoded := lists{c.Services, c.Endpoints, c.ServicesGone, c.EndpointsGone}, make([][]byte, len(listNames))
	if common != nil {
		var err error
		if encoded, err = common.encoded(); err != nil {
			return err
		}
		own = own.after(common.value)
	}
	rest, err := encodeLists(own)
	if err != nil {
		return err
	}
	c.Services, c.Endpoints, c.ServicesGone, c.EndpointsGone = nil, nil, nil, nil
	head, err := json.Marshal(c)
	if err != nil {
		return err
	}
	out.AddShared(head[:len(head)-len("}")])
	for i, name := range listNames {
		if len(encoded[i])+len(rest[i]) == 0 {
			continue
		}
		out.Add(`,"` + name + `":[`)
		out.AddShared(encoded[i])
		if len(encoded[i]) > 0 && len(rest[i]) > 0 {
			out.Add(",")
		}
		out.AddShared(rest[i])
		out.Add("]")
	}
	out.Add("}")
	return nil
}
