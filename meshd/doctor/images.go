package doctor

// LostImages reports images that no registry and no reachable node has. That is a problem if services run them now.
func LostImages(images []string, current bool) Finding {
	if !current {
		return passed("images", "a rollback cannot return to %s: no reachable node keeps a copy", some(images))
	}
	return problem("images", "bring back a node that has the image, or build and deploy it again", "no registry has %s, and no reachable node keeps a copy", some(images))
}

// SingleImages reports images that the loss of one node would take away.
func SingleImages(images []string) Finding {
	return problem("images", "unless a copy is on its way, check the other nodes and their disks; the leader's log has the reason",
		"no registry has %s, and only one node keeps a copy", some(images))
}
