package consensus

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTransferPassesOverADeadManager(t *testing.T) {
	for dead := range 2 {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			lead := c.leader(c.peers...)
			write(t, lead, "before", 1)
			time.Sleep(time.Second)
			others := c.others(lead)
			others[dead].down()
			noError(t, lead.TransferLeadership(ctx(t)))
			if next := c.leader(lead, others[1-dead]); next == lead {
				t.Error("the leader is the same")
			}
		})
	}
}

// With raft's own transfer, the leader would refuse all writes from then on (hashicorp/raft#696).
func TestFailedTransfersLeaveAWorkingLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		lead, disks := c.withDisks()
		other := c.others(lead)[0]
		disks[other].hung.Store(true)
		go lead.AsLeader().Propose(ctx(t), createConfig("in progress"))
		for range 3 {
			if lead.transferNow() == nil {
				t.Fatal("a manager that lacks an entry has taken over")
			}
		}
		other.stream.closeConns() // so that it cannot win
		time.Sleep(2 * stallTime)
		disks[other].hung.Store(false)
		write(t, lead, "after", 1)
	})
}
