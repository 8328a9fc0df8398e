package nft

// Speaker is the former name of Source.
//
// Deprecated: use Source.
type Speaker = Source

// PutSpeaker is the former name of PutSource.
//
// Deprecated: use PutSource.
func PutSpeaker(s Source) error { return PutSource(s) }

// DeleteSpeaker is the former name of DeleteSource.
//
// Deprecated: use DeleteSource.
func DeleteSpeaker(s Source) error { return DeleteSource(s) }

// Speakers is the former name of Sources.
//
// Deprecated: use Sources.
func Speakers() (map[Source]bool, error) { return Sources() }

// WayOut is the former name of Egress.
//
// Deprecated: use Egress.
type WayOut = Egress

// WayOutOf is the former name of EgressOf.
//
// Deprecated: use EgressOf.
func WayOutOf() (Egress, error) { return EgressOf() }

// PutWayOut is the former name of PutEgress.
//
// Deprecated: use PutEgress.
func PutWayOut(e Egress) error { return PutEgress(e) }
