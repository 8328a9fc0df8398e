package lab

// AddMachine adds a stopped machine with the next number and an empty disk.
func (l *Lab) AddMachine() error {
	_, err := updateRecord(l.name, func(r *record) { r.addNode(false) })
	return err
}

// Disk returns the directory with all that a node keeps while it is stopped.
func (l *Lab) Disk(node string) string { return stateDir(l.name, node) }

// Cgroup returns the parent of the cgroups of a node's containers.
func (l *Lab) Cgroup(node string) string { return cgroupParent(l.name, node) }

// RenameDevice sets the name that the network interface of a stopped node has after its start.
func (l *Lab) RenameDevice(node, device string) error {
	return updateNode(l.name, node, func(n *nodeRecord) { n.Device = device })
}

// UseContainerdStore sets whether a node's engine uses containerd's image store after its next start.
func (l *Lab) UseContainerdStore(node string, use bool) error {
	return updateNode(l.name, node, func(n *nodeRecord) { n.ContainerdStore = &use })
}
