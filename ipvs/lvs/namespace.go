package lvs

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	moby "github.com/moby/ipvs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
)

// timeouts returns the timeouts of idle connections. The default of 15 minutes for TCP would break idle connections. 20 days is the maximum that
// the kernel can represent at 1,000 ticks per second. UDP has a short timeout, since flows have no end and each client port needs an entry.
func timeouts() moby.Config {
	return moby.Config{TimeoutTCP: 20 * 24 * time.Hour, TimeoutTCPFin: time.Minute, TimeoutUDP: 5 * time.Minute}
}

// switches returns the settings in /proc/sys/net/ipv4 that differ from the kernel's defaults. Older kernels lack run_estimation.
func switches() map[string]string {
	return map[string]string{
		"vs/conn_reuse_mode":           "1", // a new connection from a reused port may get another backend
		"vs/expire_nodest_conn":        "1", // end connections to removed backends at once
		"vs/expire_quiescent_template": "1", // end affinity to draining backends
		"vs/run_estimation":            "0", // do not estimate rates, which nothing reads
		// Look for a response's socket only after IPVS has restored the VIP, also with IPv6. Before that, the response may match a
		// direct connection to the backend in TIME-WAIT, and the new one stalls or is reset.
		"ip_early_demux": "0",
	}
}

// namespace is the network namespace of the calling thread.
type namespace struct {
	ipvs *moby.Handle
	// marks are the marks of VIPs in our nftables table.
	marks map[netip.Addr]uint32
	// sticky is the content of stickySet.
	sticky []uint32
	// tableComplete reports that the table has all rules of putTable.
	tableComplete bool
	held          map[key]service
	// strays are services without a VIP in the table.
	strays []*moby.Service
	// settings reports that timeouts and switches are set.
	settings bool
}

// openNamespace reads the namespace. If our table is missing, it finds the services by the remembered marks, so that connections survive the loss
// of the table. remembered may be nil. It returns errTooManyEntries if there are more than most services and backends.
func openNamespace(remembered map[netip.Addr]uint32, most int) (*namespace, error) {
	if err := checkEntries(most); err != nil {
		return nil, err
	}
	h, err := moby.New("")
	if err != nil {
		return nil, fmt.Errorf("IPVS: %w", err)
	}
	s := &namespace{ipvs: h}
	if err := s.read(remembered, most); err != nil {
		h.Close()
		return nil, err
	}
	return s, nil
}

func (s *namespace) close() { s.ipvs.Close() }

func (s *namespace) read(remembered map[netip.Addr]uint32, most int) (err error) {
	if s.sticky, err = readSticky(most); err != nil {
		return err
	}
	if s.marks, s.tableComplete, err = readTable(most, s.sticky...); err != nil {
		return err
	}
	if s.marks == nil {
		s.marks = remembered
	}
	vips := map[uint32]netip.Addr{}
	for vip, mark := range s.marks {
		vips[mark] = vip
	}
	services, err := s.ipvs.GetServices()
	if err != nil {
		return fmt.Errorf("list IPVS services: %w", err)
	}
	s.held = map[key]service{}
	for _, svc := range services {
		vip, ok := vips[svc.FWMark&^markUDP]
		if !ok || svc.FWMark == 0 || family(vip) != svc.AddressFamily {
			s.strays = append(s.strays, svc)
			continue
		}
		backends, err := s.ipvs.GetDestinations(svc)
		if err != nil {
			return fmt.Errorf("list IPVS backends of %s: %w", vip, err)
		}
		held := service{scheduler: svc.SchedName, flags: svc.Flags &^ flagHashed, weights: map[netip.Addr]int{}}
		if held.flags&flagPersistent != 0 {
			held.timeout = svc.Timeout
		}
		for _, b := range backends {
			addr, _ := netip.AddrFromSlice(b.Address)
			held.weights[addr.Unmap()] = b.Weight
		}
		s.held[key{vip, svc.FWMark&markUDP != 0}] = held
	}
	return s.readSettings()
}

func (s *namespace) readSettings() error {
	c, err := s.ipvs.GetConfig()
	if err != nil {
		return fmt.Errorf("IPVS timeouts: %w", err)
	}
	s.settings = *c == timeouts()
	for name, value := range switches() {
		text, err := os.ReadFile(switchPath(name))
		if err == nil && strings.TrimSpace(string(text)) != value {
			s.settings = false
		}
	}
	return nil
}

func switchPath(name string) string { return "/proc/sys/net/ipv4/" + name }

func family(a netip.Addr) uint16 {
	if a.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}

// differences describes what differs from the desired services.
func (s *namespace) differences(want map[key]service) []string {
	var out []string
	if !s.settings {
		out = append(out, "timeouts and switches")
	}
	if !s.tableComplete && len(want) > 0 || !slices.Equal(s.sticky, stickyMarks(want, s.marks)) {
		out = append(out, "rules that mark connections to VIPs")
	}
	if len(s.strays) > 0 {
		out = append(out, fmt.Sprintf("%d services of no VIP", len(s.strays)))
	}
	wrong := map[netip.Addr]bool{}
	for k, svc := range want {
		if held, ok := s.held[k]; !ok || !held.equal(svc) {
			wrong[k.vip] = true
		}
	}
	for k := range s.held {
		if _, ok := want[k]; !ok {
			wrong[k.vip] = true
		}
	}
	for _, vip := range slices.SortedFunc(maps.Keys(wrong), netip.Addr.Compare) {
		out = append(out, "VIP "+vip.String())
	}
	return out
}

// put writes the desired services of a container to the calling thread's namespace, and returns their marks. It adds services before their
// marks, and removes marks before their services. last is what it wrote before.
func put(want map[key]service, c ipvs.Client, last syncState) (map[netip.Addr]uint32, error) {
	s, err := openNamespace(last.marks, maxEntries(want, last.held))
	if errors.Is(err, errTooManyEntries) {
		return nil, errors.Join(err, removeAll())
	}
	if err != nil {
		return nil, err
	}
	defer s.close()
	errs := []error{s.putSettings()}
	for _, stray := range s.strays {
		errs = append(errs, s.ipvs.DelService(stray))
	}
	marks := s.assign(want)
	for k, svc := range want {
		if err := s.putService(k, svc, marks[k.vip], c); err != nil {
			errs = append(errs, fmt.Errorf("VIP %s: %w", k.vip, err))
		}
	}
	if sticky := stickyMarks(want, marks); !s.tableComplete || !maps.Equal(marks, s.marks) || !slices.Equal(sticky, s.sticky) {
		errs = append(errs, putTable(marks, sticky...))
	}
	for k := range s.held {
		if _, ok := want[k]; !ok {
			errs = append(errs, s.ipvs.DelService(address(k, s.marks[k.vip])))
		}
	}
	return marks, errors.Join(errs...)
}

// removeAll removes all services of the calling thread's namespace.
func removeAll() error {
	h, err := moby.New("")
	if err != nil {
		return fmt.Errorf("IPVS: %w", err)
	}
	defer h.Close()
	return h.Flush()
}

func (s *namespace) putSettings() error {
	if s.settings {
		return nil
	}
	c := timeouts()
	errs := []error{s.ipvs.SetConfig(&c)}
	for name, value := range switches() {
		if err := os.WriteFile(switchPath(name), []byte(value), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// assign returns a mark for each VIP: the present one, or one that no VIP has or had.
func (s *namespace) assign(want map[key]service) map[netip.Addr]uint32 {
	out, taken := map[netip.Addr]uint32{}, map[uint32]bool{}
	for _, mark := range s.marks {
		taken[mark] = true
	}
	next := uint32(markBase)
	for k := range want {
		mark, ok := s.marks[k.vip]
		if _, done := out[k.vip]; done {
			continue
		}
		for ; !ok; ok = !taken[mark] {
			next += 2
			mark = next
		}
		taken[mark] = true
		out[k.vip] = mark
	}
	return out
}

// address returns the IPVS service of a key, without its configuration.
func address(k key, mark uint32) *moby.Service {
	if k.udp {
		mark |= markUDP
	}
	out := &moby.Service{FWMark: mark, AddressFamily: family(k.vip), Netmask: 0xffffffff}
	if k.vip.Is6() {
		out.Netmask = 128
	}
	return out
}

func (s *namespace) putService(k key, want service, mark uint32, c ipvs.Client) error {
	held, ok := s.held[k]
	at := address(k, mark)
	at.SchedName, at.Flags, at.Timeout = want.scheduler, want.flags, want.timeout
	switch {
	case !ok:
		if err := s.ipvs.NewService(at); err != nil {
			return fmt.Errorf("create IPVS service, scheduler %s: %w", want.scheduler, err)
		}
	case !held.sameOptions(want):
		if err := s.ipvs.UpdateService(at); err != nil {
			return fmt.Errorf("update IPVS service, scheduler %s: %w", want.scheduler, err)
		}
	}
	var errs []error
	for _, addr := range order(slices.Collect(maps.Keys(want.weights)), c) {
		weight, there := held.weights[addr]
		d := destination(addr, want.weights[addr])
		switch {
		case !there:
			errs = append(errs, s.ipvs.NewDestination(at, d))
		case weight != want.weights[addr]:
			errs = append(errs, s.ipvs.UpdateDestination(at, d))
		}
	}
	for addr := range held.weights {
		if _, wanted := want.weights[addr]; !wanted {
			errs = append(errs, s.ipvs.DelDestination(at, destination(addr, 0)))
		}
	}
	return errors.Join(errs...)
}

// destination returns a backend that keeps the port that the client asked for.
func destination(a netip.Addr, weight int) *moby.Destination {
	return &moby.Destination{Address: net.IP(a.AsSlice()), Weight: weight, ConnectionFlags: moby.ConnectionFlagMasq, AddressFamily: family(a)}
}
