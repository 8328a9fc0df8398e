package identity

import (
	"strings"

	"github.com/meshd/meshd/orchestrator/store"
)

// ValidContainerID returns id if it is a full container ID of 64 hexadecimal digits, and otherwise
// "". The first digits are a DNS name on all nodes, so a node must not be able to choose it.
func ValidContainerID(id string) string {
	if len(id) != 64 || strings.Trim(id, "0123456789abcdef") != "" {
		return ""
	}
	return id
}

// maxTasksOfContainer is the number of tasks that may have the same container. There are two while
// an attachment replaces another.
const maxTasksOfContainer = 8

// UniqueContainerID returns the container ID that a node reports for a task, or "" if it belongs to
// a task of another node. Otherwise the DNS name of the container would resolve to both. t may be
// nil.
//
// It looks at few tasks, because the store is locked meanwhile, and a node may report thousands of
// tasks with the same container.
func UniqueContainerID(v *store.View, t *store.Task, node, id string) string {
	if id == "" || t != nil && t.Status.ContainerStatus != nil && t.Status.ContainerStatus.ContainerID == id {
		return id
	}
	count := 0
	for o := range v.TasksOfContainer(id) {
		if count++; o.NodeID != node || count > maxTasksOfContainer {
			return ""
		}
	}
	return id
}
