package consensus

// mutex is a lock that may be held for long. Unlike with sync.Mutex, a wait for it can be part of a select, and lets virtual time pass.
type mutex chan struct{}

func newMutex() mutex { return make(mutex, 1) }

func (m mutex) Lock()   { m <- struct{}{} }
func (m mutex) Unlock() { <-m }
