// Package swarmimport tests `meshctl import`. A lab has two swarms on the same engines: a real Docker swarm with the stacks of
// testdata, and meshd's, to which they move. The stacks have the shapes of common applications, but the services all run the sample image.
package swarmimport
