package selftest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/membership"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/overlay"
)

// This file runs the trial unasked, until it has passed once with the node's kernel and version of meshd.

const (
	// maxFailures is the number of failed trials in a row that are a problem.
	maxFailures = 3
	// The pause between two trials grows from firstPause to longestPause, once there is a problem or while they cannot run.
	firstPause, longestPause = 10 * time.Second, 10 * time.Minute
)

// setup is what the result of a trial depends on.
type setup struct {
	Node, Kernel, Version string
	Driver                overlay.Driver
}

// proof is the result of the trials so far, and the content of Config.ProofFile.
type proof struct {
	setup
	Passed bool `json:",omitempty"`
	// Portless says that the trial that has passed had no address at which to call its published port.
	Portless bool `json:",omitempty"`
	// Failures counts the last trials that have failed. Fault says what the last one has found.
	Failures int    `json:",omitempty"`
	Fault    string `json:",omitempty"`
}

// readProof returns the zero proof if the file is missing or damaged.
func readProof(file string) (p proof) {
	text, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(text, &p) != nil {
		return proof{}
	}
	return p
}

func (e *Examiner) setupOf(n *node.Node) setup {
	return setup{n.Record().NodeID, doctor.KernelRelease(), e.cfg.Version, e.cfg.Datapath.Driver}
}

func (e *Examiner) currentProof() proof {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.proof
}

func (e *Examiner) isProven(n *node.Node) bool {
	p := e.currentProof()
	return p.Passed && p.setup == e.setupOf(n)
}

// Prove repeats the trial until it passes or ctx ends. It runs none if one has passed with this kernel and version.
func Prove(ctx context.Context, e *Examiner, n *node.Node) {
	pause := tick.Backoff{Min: firstPause, Max: longestPause}
	for !e.isProven(n) && n.Agent.Manager(ctx) != "" {
		t := (<-e.startTrial(ctx, n, slowStartTime)).Val.(doctor.Trial) // its container is gone before the node leaves
		if ctx.Err() != nil || e.isProven(n) {
			return
		}
		if t.Hindrance() == "" && e.currentProof().Failures < maxFailures {
			pause.Reset()
		}
		tick.Sleep(ctx, pause.Next())
	}
}

// noteTrial updates the proof. A trial that could not run shows nothing, and a failure does not undo a proof.
func (e *Examiner) noteTrial(n *node.Node, t doctor.Trial) {
	if e.isProven(n) {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	now, faults := e.setupOf(n), t.Faults()
	if e.proof.setup != now {
		e.proof = proof{setup: now}
	}
	switch {
	case t.Hindrance() != "":
		e.log.Info("cannot test the container network yet", "error", t.Hindrance())
	case len(faults) == 0:
		e.proof = proof{setup: now, Passed: true, Portless: !t.SelfAt.IsValid()}
		e.log.Info("container network tested", "kernel", now.Kernel)
	default:
		e.proof.Failures, e.proof.Fault = e.proof.Failures+1, faults[0].Check+": "+faults[0].Says
		e.log.Warn("test of the container network failed", "fault", e.proof.Fault, "advice", faults[0].Advice)
	}
	text, _ := json.Marshal(e.proof) // plain values
	if err := durable.WriteFile(e.cfg.ProofFile, text); err != nil {
		e.log.Warn("cannot save the result of the network test, the next start repeats it", "error", err)
	}
}

// failedProof returns the problem that the trials keep failing, or nil.
func (e *Examiner) failedProof(n *node.Node) []doctor.Finding {
	p := e.currentProof()
	if p.Failures < maxFailures || p.setup != e.setupOf(n) {
		return nil
	}
	says := fmt.Sprintf("with Linux %s and the data path %s, %s", p.Kernel, p.Driver, p.Fault)
	return []doctor.Finding{{Check: doctor.CheckTrial, Level: doctor.Problem, Says: says}}
}

// proveNow returns the result of the trial, and of probes to some other nodes.
func (e *Examiner) proveNow(ctx context.Context) ([]doctor.Finding, error) {
	n := e.cfg.Node()
	if n == nil {
		return nil, membership.ErrNotInSwarm
	}
	var t doctor.Trial
	for tries := 0; !e.isProven(n) && tries < 2; tries++ { // the first may have begun before the node was ready
		var err error
		if t, err = e.sharedTrial(ctx, n); err != nil {
			return nil, err
		}
	}
	found := t.Faults()
	switch {
	case e.isProven(n):
		says := "a container resolves names and serves a published port"
		if e.currentProof().Portless {
			says = "a container resolves names; its published port was not tested, since it is open on no address"
		}
		found = []doctor.Finding{{Check: doctor.CheckTrial, Level: doctor.OK, Says: says}}
	case t.Hindrance() != "":
		found = []doctor.Finding{{Check: doctor.CheckTrial, Level: doctor.Skipped, Says: "not tested yet: " + t.Hindrance()}}
	}
	return append(found, e.cfg.Links.Check(ctx)...), nil
}
