package protocol

import (
	"fmt"
	"strconv"

	"github.com/meshd/meshd/orchestrator/label"
)

// Limits on what a node may store in the cluster. Managers enforce them, so that no node can use up
// resources that all share. Normal use stays far below.
const (
	// MaxAttachments limits the attachments of a node. The node label label.MaxAttachments sets
	// another limit.
	MaxAttachments = 2000
	// MaxAttachedNetworks limits the networks of an attachment. It has one address per family on
	// each.
	MaxAttachedNetworks = 64
	// MaxAttachedPorts limits the ports that all attachments of a node publish.
	MaxAttachedPorts = 16384
	// MaxAliases limits the total length of an attachment's aliases on one network, in bytes.
	MaxAliases = 4096
	// MaxNodeAliases limits the total size of the aliases of all attachments of a node, in bytes.
	// Every node on their networks stores them. Each alias counts AliasSize bytes in addition to
	// its length.
	MaxNodeAliases = 1 << 20
	AliasSize      = 32
	// MaxAttachedRules limits the size of an attachment's labels about network policy. Each rule counts like an alias, also for
	// MaxNodeAliases.
	MaxAttachedRules = 16 << 10
	// MaxPolicyError limits Ack.PolicyError, in bytes.
	MaxPolicyError = 512
	// MaxExposed limits the ports of an image that a StatusUpdate lists.
	MaxExposed = 8
	// MaxStatusUpdates limits the tasks in a StatusReport.
	MaxStatusUpdates = 500
	// MaxStatusText limits the message and the error of a task status, in bytes each. Managers
	// truncate longer ones.
	MaxStatusText = 4096
	// MaxAckNetworks limits the networks in an Ack.
	MaxAckNetworks = 10000
	// MaxID limits the length of an ID in a report, in bytes.
	MaxID = 64
	// MaxName limits the length of a single name, in bytes.
	MaxName = 255
)

// AttachmentLimit returns the maximum number of attachments of a node with these labels. If the
// label is invalid, it returns the default and an error.
func AttachmentLimit(labels map[string]string) (int, error) {
	text, ok := labels[label.MaxAttachments]
	if !ok {
		return MaxAttachments, nil
	}
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return MaxAttachments, fmt.Errorf("label %s=%s: must be a number, zero or more", label.MaxAttachments, text)
	}
	return int(n), nil
}
