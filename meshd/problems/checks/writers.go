package checks

import (
	"fmt"
	"strings"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// conditionOfWriter returns the finding for something else that writes to the data of a service.
func conditionOfWriter(s *store.Service, node string, is store.Condition) (f check.Finding) {
	f.Subject, f.Check, f.Item, f.Severity, f.For = check.OfService(s), check.TopicVolumes, string(is.Type), store.SeverityWarning, twoSamples
	f.Cause = fmt.Sprintf("the data of service %s on node %s has a second writer", s.Spec.Name, node)
	if is.Type == store.SecondServer {
		f.Severity, f.For = store.SeverityError, 0
	}
	switch {
	case is.Name != "" && strings.Trim(is.Name, "0123456789abcdef") == "":
		f.Advice = fmt.Sprintf("on %s, stop it: `docker stop %s`", node, is.Name)
	case is.Count > 1:
		f.Advice = fmt.Sprintf("on %s, stop it: `kill %d`", node, is.Count)
	default:
		f.Advice = oneServerAdvice(s)
	}
	if is.Type == store.ForeignWriter {
		f.Advice += ". If it only reads, mount the volume read-only there. If it should write, silence this problem"
	}
	return f
}

// conditionOfDirectory returns the finding for a service whose directory was deleted or renamed while it ran.
func conditionOfDirectory(s *store.Service, node string) (f check.Finding) {
	f.Subject, f.Check, f.Item, f.Severity = check.OfService(s), check.TopicVolumes, string(store.DirectoryReplaced), store.SeverityError
	f.Cause = fmt.Sprintf("service %s on node %s writes to a directory that was deleted or moved from its path", s.Spec.Name, node)
	f.Advice = "once the path has the right files, run `meshctl compose up`. The new task starts with these, and without later writes"
	return f
}

// oneServerAdvice is for a service whose task has the data directory of another database server.
func oneServerAdvice(s *store.Service) string {
	if s.Spec.Mode.Replicated != nil && services.Tasks(s.Spec.Mode, 0) > 1 {
		return "run one replica: `meshctl service scale " + s.Spec.Name + "=1`, or put {{.Task.Slot}} into the name of the volume"
	}
	return "stop the other server, or give each a volume of its own"
}

// waitingServerAdvice is for a service whose task waits for another database server.
func waitingServerAdvice(v *store.View, s *store.Service) string {
	for t := range v.EachTaskOfService(s.ID) {
		if n := v.Node(t.NodeID); volumes.MayServe(v, t) && !placement.Reached(n) {
			return fmt.Sprintf("bring node %s back. With the label %s=true, the task moves by itself. If the node still runs, "+
				"removing it gives the data a second writer. If it is off for good: `docker node rm %s`", check.OfNode(n).Name, label.Fence, n.ID)
		}
	}
	return oneServerAdvice(s)
}
