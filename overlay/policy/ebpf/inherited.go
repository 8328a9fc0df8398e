package ebpf

import (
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

// formerFlows is the pin of a table of another size or kind, until its connections are copied.
const formerFlows = "former_flows"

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
	return int(flows.KeySize()) == binary.Size(flowKey{}) && int(flows.ValueSize()) == binary.Size(flow{})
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
	now, err := datapath.NewTable[flowKey, flow](formerFlows, former).All()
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
