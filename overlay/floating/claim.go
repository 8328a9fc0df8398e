package floating

// maxLead is the most by which one message raises a term. No node can therefore use up the terms.
const maxLead = 1 << 16

// Newer reports whether c replaces another claim.
func (c Ownership) Newer(than Ownership) bool {
	return c.Term > than.Term || c.Term == than.Term && c.Node > than.Node
}

// Bounded returns a claim that another node has sent, with a term that is not absurdly far beyond the known one.
func (c Ownership) Bounded(known Ownership) Ownership {
	c.Term = min(c.Term, known.Term+maxLead)
	return c
}
