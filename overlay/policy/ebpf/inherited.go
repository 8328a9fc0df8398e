package ebpf

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/overlay/datapath"
)

// formerFlows is the pin of a table of another size or layout, until its connections are copied.
const formerFlows = "former_flows"

// flowV1 is struct flow up to release 0.5.
type flowV1 struct {
	Flags, Seen uint32
	// State is 1 after the FIN of a direction, and 2 after its acknowledgement. Awaited acknowledges the SYN|ACK, and then the FIN.
	Out, In struct{ Awaited, State uint32 }
}

func (v flowV1) upgraded() flow {
	const closing = 8 // after both FINs, or after a reset that may be forged
	sent := func(own, other uint32) conntable.Sent {
		return conntable.Sent(flag(own > 0, uint32(conntable.Fin)) | flag(other == 2, uint32(conntable.LastAck)))
	}
	t := conntable.Tracking{FarFin: v.In.Awaited, NearFin: v.Out.Awaited}
	t.Far, t.Near = sent(v.In.State, v.Out.State), sent(v.Out.State, v.In.State)
	if v.Flags&closing != 0 {
		t.Far |= conntable.LikelyReset
	}
	if t.Closed() || v.Flags&flowAssured == 0 {
		t.Account = conntable.Expiring
	}
	awaited := cmp.Or(v.Out.Awaited, v.In.Awaited)
	return flow{Flags: v.Flags&^closing | flag(awaited != 0, flowAccepted), Seen: v.Seen, Awaited: awaited, Tracking: t}
}

// Inherited reports whether an earlier process has left a table of connections that this filter will use or copy.
func (f *Filter) Inherited() bool {
	for _, name := range []string{policyMapFlows, formerFlows} {
		if m, err := ebpf.LoadPinnedMap(filepath.Join(f.dir(), name), nil); err == nil {
			defer m.Close()
			return readable(m)
		}
	}
	return false
}

func readable(flows *ebpf.Map) bool {
	size := int(flows.ValueSize())
	return int(flows.KeySize()) == binary.Size(flowKey{}) && (size == binary.Size(flow{}) || size == binary.Size(flowV1{}))
}

// takeOver calls install, and copies the connections of a former table if there is one. Until it has the last ones that the former
// programs added, ours drop what they would refuse, and TCP sends it again.
func (k *kernel) takeOver(dir string, install func() error) error {
	former, err := ebpf.LoadPinnedMap(filepath.Join(dir, formerFlows), nil)
	if errors.Is(err, fs.ErrNotExist) {
		return install()
	}
	if err != nil {
		return err
	}
	defer former.Close()
	migrating := k.objects.Variables[policyVarMigrating]
	copied, err := k.copyFlows(former, nil)
	if err := errors.Join(err, migrating.Set(uint32(1))); err != nil {
		return err
	}
	if err := install(); err != nil {
		return err
	}
	if _, err = k.copyFlows(former, copied); err == nil && k.lost > 0 {
		err = fmt.Errorf("%d connections under network policy were lost, because they exceed --max-connections", k.lost)
	}
	return errors.Join(err, migrating.Set(uint32(0)), os.Remove(filepath.Join(dir, formerFlows)))
}

// copyFlows copies what has changed in a former table since it had the given entries, and returns those that it has now.
func (k *kernel) copyFlows(former *ebpf.Map, before map[flowKey]flow) (map[flowKey]flow, error) {
	now, err := readFlows(former)
	if err != nil {
		return nil, fmt.Errorf("read former connections: %w", err)
	}
	flows := k.objects.Maps[policyMapFlows]
	for key, v := range before {
		if is, exists := now[key]; !exists || is != v {
			delete(before, key)
			if _, err := conntable.Remove(flows, key, v); err != nil {
				return nil, err
			}
		}
	}
	for key, v := range now {
		if _, copied := before[key]; copied {
			continue
		}
		flags := ebpf.UpdateNoExist
		if before == nil && v.Flags&flowEnded == 0 { // Track can only have guessed the state
			flags = ebpf.UpdateAny
		}
		err := flows.Update(&key, &v, flags)
		if errors.Is(err, unix.E2BIG) { // new rules must apply nevertheless
			k.lost++
		} else if err != nil && !errors.Is(err, ebpf.ErrKeyExist) {
			return nil, fmt.Errorf("copy former connections: %w", err)
		}
	}
	return now, nil
}

func readFlows(m *ebpf.Map) (map[flowKey]flow, error) {
	if int(m.ValueSize()) == binary.Size(flow{}) {
		return datapath.NewTable[flowKey, flow](formerFlows, m).All()
	}
	flows := map[flowKey]flow{}
	return flows, datapath.NewTable[flowKey, flowV1](formerFlows, m).Each(func(k flowKey, v flowV1) { flows[k] = v.upgraded() })
}
