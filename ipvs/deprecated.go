package ipvs

// The names that earlier releases had.
type (
	// Keeper is a Reconciler.
	//
	// Deprecated: Use [Reconciler].
	Keeper = Reconciler
	// KeeperConfig is a ReconcilerConfig.
	//
	// Deprecated: Use [ReconcilerConfig].
	KeeperConfig = ReconcilerConfig
	// Holder is a StateReader.
	//
	// Deprecated: Use [StateReader].
	Holder = StateReader
	// Witness is an OutlierDetector.
	//
	// Deprecated: Use [OutlierDetector].
	Witness = OutlierDetector
)

// NewKeeper returns a Reconciler.
//
// Deprecated: Use [NewReconciler].
func NewKeeper(b Balancer, c ReconcilerConfig) *Reconciler { return NewReconciler(b, c) }

// IsDoor is the former name of IsPortForward.
//
// Deprecated: Use IsPortForward.
func (s State) IsDoor(k Key) bool { return s.IsPortForward(k) }
