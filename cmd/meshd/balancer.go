package main

import (
	"fmt"
	"strings"

	"github.com/meshd/meshd/meshd"
)

// splitBalancer splits the value of --balancer into the two fields that the configuration has for it.
func splitBalancer(cfg *meshd.Config) error {
	switch cfg.Balancer {
	case "", meshd.BalancerAuto, meshd.BalancerEBPF, meshd.BalancerIPVS:
		return nil
	case "ebpf-socket", "ebpf-packet":
		cfg.Balancer, cfg.BalancerMode, _ = strings.Cut(cfg.Balancer, "-")
		return nil
	}
	return fmt.Errorf("--balancer %q: want auto, ebpf, ebpf-socket, ebpf-packet or ipvs", cfg.Balancer)
}
