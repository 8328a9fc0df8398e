package doctor

// WaitingForVolume reports a task that cannot run on the node with its volume.
func WaitingForVolume(task, reason, advice string) Finding {
	return problem("volumes", advice, "task %s waits: %s", task, reason)
}

// WrongData reports a volume that is missing or split. If that is harmless, it is only advice.
func WrongData(says, advice string, harmless bool) Finding {
	if !harmless {
		return VolumeProblem(says, advice)
	}
	f := passed("volumes", "%s", says)
	f.Advice = advice
	return f
}

// VolumesLeftBehind advises a swarm of an earlier version to keep the tasks of services with their volumes.
func VolumesLeftBehind(services []string) Finding {
	f := passed("volumes", "if their node is down or drained, tasks of %s start elsewhere with empty volumes", some(services))
	f.Advice = "let them wait for their data: meshctl swarm update --volumes pinned; give caches the label mesh.volume=anywhere first"
	return f
}

// FullDisk reports a node that gets no new tasks because of its disk.
func FullDisk(hostname, why string) Finding {
	return problem("disk", "make room in the data directory of its Docker Engine or of containerd, as its log says; docker system df shows what uses it", "node %s gets no new tasks: %s", hostname, why)
}

// IgnoredVolumeOptions reports a service that asks for other options than its volume has.
func IgnoredVolumeOptions(service, reason, advice string) Finding {
	return problem("volumes", advice, "service %s: %s", service, reason)
}

// VolumeProblem reports a problem with the backups of a volume, or with an operation on it.
func VolumeProblem(says, advice string) Finding { return problem("volumes", advice, "%s", says) }

// MoreVolumeProblems stands for problems that are too many to list.
func MoreVolumeProblems(n int) Finding {
	return problem("volumes", "the dashboard shows them for each service", "there are %d more problems of these kinds", n)
}
