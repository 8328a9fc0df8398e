package report

// Component is the name of meshd among the components of GET /version. Its detail DockerSocket is "true" if /var/run/docker.sock of the
// node leads to meshd.
const Component, DockerSocket = "meshd", "DockerSocket"
