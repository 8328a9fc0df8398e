// Command meshd is the daemon. One instance runs on each machine of a cluster, beside the Docker Engine.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	_ "time/tzdata" // schedules name time zones, and small systems have no database of them

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/cmd/version"
	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/meshd/host/sockets"
)

func main() {
	helpers := meshd.Helpers()
	if len(os.Args) > 1 && helpers[os.Args[1]] != nil {
		if err := helpers[os.Args[1]](os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, "meshd:", err)
			os.Exit(1)
		}
		return
	}
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

// run returns the exit status.
func run(args []string, out, errs io.Writer) int {
	refuse := sockets.Standby()
	cfg, err := parse(args, out)
	if errors.Is(err, errHelpOrVersion) {
		return 0
	}
	if err != nil {
		fmt.Fprintf(errs, "meshd: %v (meshd --help lists all flags)\n", err)
		refuse(err)
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT)
	defer stop()
	err = meshd.Run(ctx, cfg)
	switch {
	case err == nil:
		return 0
	case errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0:
		first, _, _ := strings.Cut(err.Error(), "\n") // each right that is missing has a line
		fmt.Fprintln(errs, "meshd: run it as root:", first)
	default:
		cfg.Logger.Error("meshd is exiting", "error", err)
	}
	if ctx.Err() == nil { // otherwise the clients wait for a restart
		refuse(err)
	}
	return 1
}

// errHelpOrVersion means that the flags asked for the help or the version, which has been printed.
var errHelpOrVersion = errors.New("help or version printed")

func parse(args []string, out io.Writer) (meshd.Config, error) {
	var cfg meshd.Config
	var level slog.LevelVar
	flags := flag.NewFlagSet("meshd", flag.ContinueOnError)
	showVersion := flags.Bool("version", false, "print the version and exit")
	flags.StringVar(&cfg.StateDir, "state-dir", meshd.DefaultStateDir, "`directory` for keys, the raft log and the membership")
	flags.StringVar(&cfg.RunDir, "run-dir", meshd.DefaultRunDir, "`directory` for pinned kernel objects")
	flags.StringVar(&cfg.Socket, "socket", meshd.DefaultSocket, "`path` of the API's unix socket")
	flags.StringVar(&cfg.Group, "group", "", "`group` (name or ID) that may use the API's unix socket; its members are root on all nodes")
	host := func(addr string) error {
		cfg.Hosts = append(cfg.Hosts, addr)
		return nil
	}
	flags.Func("host", "additional `address` of the API, tcp://address:port; may be repeated", host)
	flags.Func("H", "short for --host", host)
	var tls meshd.APITLS
	verify := flags.Bool("tlsverify", false, "require a certificate signed by --tlscacert from clients of --host")
	flags.StringVar(&tls.CA, "tlscacert", "", "`file` with the CA that signs the certificates of the API's clients")
	flags.StringVar(&tls.Cert, "tlscert", "", "`file` with the API's certificate")
	flags.StringVar(&tls.Key, "tlskey", "", "`file` with the key of --tlscert")
	flags.BoolVar(&cfg.InsecureTCP, "insecure-tcp", false, "serve --host to other machines without TLS; anyone who can connect is root on all nodes")
	flags.StringVar(&cfg.AuditLog, "audit-log", "", "`file` that gets a JSON line for each API request that may change something; - means standard output")
	flags.StringVar(&cfg.HTTPAccessLog, "http-access-log", "", "`file` for the access log of HTTP by host name")
	engine := flags.String("engine", meshd.DefaultEngine, "`address` of the local Docker Engine")
	flags.StringVar(&cfg.PluginDir, "plugin-dir", meshd.DefaultPluginDir, "`directory` in which the engine looks for network drivers")
	flags.BoolVar(&cfg.BesideSwarm, "beside-swarm", false, "run beside a Docker swarm on the same engine, with the ports 2378 (control), 4788 (--data-path-port) and 7947 (--gossip-port)")
	port := flags.Uint("data-path-port", meshd.DefaultDataPathPort, "UDP `port` of VXLAN, unless the cluster sets one")
	gossipPort := flags.Uint("gossip-port", meshd.DefaultGossipPort, "TCP and UDP `port` for failure detection; the same on all nodes")
	wireGuardPort := flags.Uint("wireguard-port", meshd.DefaultWireGuardPort, "first of two UDP `ports` for encrypted traffic between nodes")
	cfg.DirectRouting = true
	flags.BoolFunc("direct-routing", "`mode` for nodes on the same link: auto (send packets without VXLAN if a probe shows that they arrive) or off", func(mode string) error {
		switch mode {
		case "auto", "true":
			cfg.DirectRouting = true
		case "off", "false":
			cfg.DirectRouting = false
		default:
			return fmt.Errorf("want auto or off")
		}
		return nil
	})
	flags.StringVar(&cfg.Datapath, "datapath", "auto", "`driver` for packets between containers: auto, ebpf or bridge (no eBPF)")
	flags.StringVar(&cfg.Balancer, "balancer", meshd.BalancerAuto, "`kind` of load balancer for virtual IPs: auto (the first of eBPF, IPVS and nftables that works), ebpf, ebpf-socket (translate once per connection, or fail to start), ebpf-packet (translate each packet) or ipvs")
	flags.IntVar(&cfg.MaxConnections, "max-connections", 0,
		"`number` of open connections at which this node refuses new ones (default by memory: 98304 with 2 GiB, 1015808 from 16 GiB)")
	flags.BoolVar(&cfg.KeepFirewall, "keep-firewall", false, "add no rules to the host's firewall for containers, published ports and other nodes")
	flags.BoolVar(&cfg.BypassFirewall, "bypass-firewall", false, "let published ports ignore the host's INPUT rules")
	flags.StringVar(&cfg.PublishOn, "publish-on", "", "`list` of interfaces, addresses and prefixes on which ports are published, unless their service has mesh.publish (default all)")
	flags.StringVar(&cfg.HookDir, "hook-dir", meshd.DefaultHookDir, "`directory` of the programs that move floating IPs in a cloud")
	const encryptUsage = "`networks` to encrypt even in trusted subnets, in a cluster that is created on this node: " +
		"opt-in (those with --opt encrypted) or all"
	flags.Func("encrypt", encryptUsage, func(which string) error {
		if cfg.Encrypt = which; which != "all" && which != "opt-in" {
			return fmt.Errorf("want all or opt-in")
		}
		return nil
	})
	flags.TextVar(&cfg.MeshSubnet, "mesh-subnet", netip.Prefix{}, "`range` of the ingress network in a cluster that is created on this node; each task takes one address (default a free /16)")
	flags.StringVar(&cfg.MetricsAddr, "metrics-addr", "", "TCP `address` for metrics, in addition to the API's socket; cluster:9323 admits only nodes and their containers")
	flags.BoolVar(&cfg.AllowPrivileged, "allow-privileged", false, "run tasks with the container labels mesh.devices or mesh.privileged")
	flags.BoolVar(&cfg.PreferOffline, "prefer-offline-images", false, "pull only images that the engine does not have (DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1 in Swarm)")
	flags.Func("credential-helper", "`REGISTRY=HELPER` makes a manager get credentials for that registry from docker-credential-HELPER; may be repeated", func(s string) error {
		cfg.CredentialHelpers = append(cfg.CredentialHelpers, s)
		return nil
	})
	flags.TextVar(&level, "log-level", &level, "lowest `level` that is logged: DEBUG, INFO, WARN or ERROR")
	if self, err := os.Executable(); err == nil {
		cfg.HTTPProxy = filepath.Join(filepath.Dir(self), "meshd-http")
	}
	help := describe(flags)
	flags.SetOutput(io.Discard) // it would print all flags after each error
	err := flags.Parse(joinValue(args, "direct-routing"))
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(out, "Usage: meshd [FLAG...]\n\nThe daemon of one node of a cluster, beside its Docker Engine.\n\n", help)
		return cfg, errHelpOrVersion
	case err != nil:
		return cfg, err
	case *showVersion:
		fmt.Fprintln(out, "meshd", version.Read())
		return cfg, errHelpOrVersion
	}
	if flags.NArg() > 0 {
		return cfg, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	if err := splitBalancer(&cfg); err != nil {
		return cfg, err
	}
	given := map[string]bool{}
	flags.Visit(func(f *flag.Flag) { given[f.Name] = true })
	for _, p := range []struct {
		name               string
		given, least, most uint
		port               *uint16
	}{
		{"data-path-port", *port, 1024, 49151, &cfg.DataPathPort},
		{"gossip-port", *gossipPort, 1, 65535, &cfg.GossipPort},
		{"wireguard-port", *wireGuardPort, 1, 65534, &cfg.WireGuardPort},
	} {
		if !given[p.name] {
			continue // the default depends on other flags
		}
		if p.given < p.least || p.given > p.most {
			return cfg, fmt.Errorf("--%s %d is not in %d-%d", p.name, p.given, p.least, p.most)
		}
		*p.port = uint16(p.given)
	}
	path, ok := strings.CutPrefix(*engine, "unix://")
	if !ok {
		return cfg, fmt.Errorf("--engine %q: only unix:// addresses are supported", *engine)
	}
	cfg.Engine, cfg.Version = path, version.Read().Version
	if cfg.Socket, err = filepath.Abs(cfg.Socket); err != nil { // other processes have other working directories
		return cfg, err
	}
	switch {
	case *verify && (tls.CA == "" || tls.Cert == "" || tls.Key == ""):
		return cfg, errors.New("--tlsverify needs --tlscacert, --tlscert and --tlskey")
	case *verify:
		cfg.TLS = &tls
	case tls != meshd.APITLS{}:
		return cfg, errors.New("--tlscacert, --tlscert and --tlskey need --tlsverify: without clients' certificates everybody would be let in")
	}
	if err := cfg.CheckHosts(); err != nil {
		return cfg, err
	}
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: &level}))
	return cfg, nil
}

// joinValue turns "--name value" into "--name=value". It is for a flag that also works without a value: package flag takes only the
// second form for those.
func joinValue(args []string, name string) (joined []string) {
	for i, arg := range args {
		if i > 0 && (args[i-1] == "--"+name || args[i-1] == "-"+name) && !strings.HasPrefix(arg, "-") {
			joined[len(joined)-1] += "=" + arg
		} else {
			joined = append(joined, arg)
		}
	}
	return joined
}

// describe returns the list of flags, spelled with two dashes as in the manual. Package flag prints one, and accepts both.
func describe(flags *flag.FlagSet) string {
	var list strings.Builder
	flags.SetOutput(&list)
	flags.PrintDefaults()
	return regexp.MustCompile(`(?m)^  -(\S\S)`).ReplaceAllString(list.String(), "  --$1")
}
