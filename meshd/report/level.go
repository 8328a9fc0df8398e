package report

// Values of label.HoldLevel. Any other value counts as HeldByAdministrator.
const (
	HeldByAdministrator = "administrator"
	// HeldByUpgrade is released by "meshctl node upgrade" when all nodes are upgraded.
	HeldByUpgrade = "upgrade"
)

// ClusterLevel describes the level of a cluster, which decides what its managers may store.
type ClusterLevel struct {
	Level int
	// Supported is the highest level of the manager that answers.
	Supported int
	// HeldBy is the value of label.HoldLevel. It is empty if the level may rise.
	HeldBy string `json:",omitempty"`
	// Obstacle is what the administrator has to do so that the level rises to Supported. It is empty if nothing is needed.
	Obstacle string `json:",omitempty"`
}
