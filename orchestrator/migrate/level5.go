package migrate

import "github.com/meshd/meshd/orchestrator/store"

// useSafeDefaults gives an old cluster the defaults of a new one. Labels that users have set still decide.
func useSafeDefaults(c *store.Cluster) { c.PinsVolumes, c.LimitsLogs = true, true }
