package consensus

// mutex is a lock that may be held for long. Unlike with sync.Mutex, waiters get it in order, and let virtual time pass.
type mutex chan struct{}

func newMutex() mutex { return make(mutex, 1) }

func (m mutex) Lock()   { m <- struct{}{} }
func (m mutex) Unlock() { <-m }

// wait returns when those who hold the lock or wait for it have released it.
func (m mutex) wait() {
	m.Lock()
	m.Unlock() //nolint:staticcheck // the wait is the purpose
}
