package dataplane

import "github.com/meshd/meshd/test/support/savedrules"

// checkSavedRules fails the test if a node could not boot with its tables as nft lists them.
func (l *lab) checkSavedRules(n *node) {
	listing, err := run([]string{"ip", "netns", "exec", n.ns, "nft", "list", "ruleset"})
	if err == nil {
		err = savedrules.Check(savedrules.Ours(listing))
	}
	if err != nil {
		l.owner.Errorf("%s: %v", n.ns, err)
	}
}
