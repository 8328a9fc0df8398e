// Package release compares the specs that meshctl sends with those of the release in test/last-release. Any difference would replace the
// tasks of an unchanged project after an upgrade. The tests need `make tools`.
//
//	make test STEP=servers ARGS="-run=SameSpecs"
package release
